//go:build e2e

package deploy

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestPackagesRequireWhatTheirScriptsRun(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(repository, "deploy/package/nfpm.yaml"))
	check(t, err)
	var config struct {
		Overrides map[string]struct{ Depends []string }
		RPM       struct{ Requires struct{ Post []string } }
	}
	check(t, yaml.Unmarshal(text, &config))
	for _, c := range []struct {
		what      string
		got, want []string
	}{
		{"deb", config.Overrides["deb"].Depends, []string{"passwd"}},
		{"rpm", config.Overrides["rpm"].Depends, []string{"/bin/sh"}},
		{"rpm %post", config.RPM.Requires.Post, []string{"/bin/sh", "/usr/sbin/useradd", "/usr/bin/getent"}},
	} {
		for _, want := range c.want {
			if !slices.Contains(c.got, want) {
				t.Errorf("%s requires %v, want also %s", c.what, c.got, want)
			}
		}
	}
}
