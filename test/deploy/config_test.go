//go:build e2e

package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"klatch/internal/testkit"
)

// service is a service in the output of docker-compose config.
type service struct {
	Image       string
	Build       *struct{ Args map[string]string }
	PullPolicy  string `json:"pull_policy"`
	Environment map[string]string
	Volumes     []struct{ Type, Source string }
	Ports       []struct {
		HostIP    string `json:"host_ip"`
		Published string
	}
	Healthcheck struct{ Test []string }
	Scale       *int
	Restart     string
	MemoryLimit string `json:"mem_limit"`
	Logging     struct{ Options map[string]string }
}

func (s service) isKlatch() bool { return strings.HasPrefix(s.Image, "klatch:") }

func (s service) environ() (env []string) {
	for key, value := range s.Environment {
		env = append(env, key+"="+value)
	}
	return env
}

const (
	withCouchbase  = "COMPOSE_FILE=docker-compose.yml:deploy/couchbase/compose.yml"
	withTLS        = "COMPOSE_FILE=docker-compose.yml:deploy/tls/compose.yml"
	withMonitoring = "COMPOSE_PROFILES=monitoring"
	withOrigin     = "ORIGIN=http://host.docker.internal:3000"
)

// composeConfig returns the services as Compose resolves them with these variables.
func composeConfig(t *testing.T, envFile string, variables ...string) map[string]service {
	t.Helper()
	cmd := exec.Command(testkit.Program(t, "docker-compose"), "--env-file", envFile, "config", "--format", "json")
	cmd.Dir = repository
	cmd.Env = append([]string{"HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")}, variables...)
	out, err := output(cmd)
	check(t, err)
	var config struct {
		Name     string
		Services map[string]service
	}
	check(t, json.Unmarshal([]byte(out), &config))
	if config.Name != "klatch" { // the docs refer to volumes and containers by name
		t.Errorf("project name = %q, want klatch in any directory", config.Name)
	}
	return config.Services
}

func TestComposeConfigCombinations(t *testing.T) {
	for combination := range 16 {
		var variables []string
		want := []string{"app", "haproxy", "klatch-extra", "klatch-init", "klatch1", "klatch2", "klatch3"}
		couchbase := combination&1 != 0
		files := "COMPOSE_FILE=docker-compose.yml"
		if couchbase {
			files = withCouchbase
			want = append(want, "couchbase", "couchbase-init")
		}
		if combination&8 != 0 {
			files += ":deploy/tls/compose.yml"
		}
		variables = append(variables, files)
		if combination&2 != 0 {
			variables, want = append(variables, withMonitoring), append(want, "grafana", "prometheus")
		}
		if combination&4 != 0 {
			variables = append(variables, withOrigin)
		}
		t.Run(fmt.Sprint(variables), func(t *testing.T) {
			services := composeConfig(t, os.DevNull, variables...)
			slices.Sort(want)
			if got := slices.Sorted(maps.Keys(services)); !slices.Equal(got, want) {
				t.Errorf("services = %v, want %v", got, want)
			}
			if got := composeConfig(t, ".env.example", variables...); !reflect.DeepEqual(got, services) {
				t.Errorf("with .env.example, services = %+v\nwant the defaults, %+v", got, services)
			}
			for name, s := range services {
				checkService(t, name, s)
				if !s.isKlatch() || name == "klatch-init" {
					continue
				}
				if got := strings.HasPrefix(s.Environment["KLATCH_STORE"], "couchbase:"); got != couchbase {
					t.Errorf("%s uses Couchbase = %t, want %t", name, got, couchbase)
				}
				cmd := exec.Command(klatchBinary, "serve", "--print-config")
				cmd.Env = s.environ()
				if _, err := output(cmd); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

var pinned = regexp.MustCompile(`:.*\d+\.\d+\.\d+`)

func checkService(t *testing.T, name string, s service) {
	t.Helper()
	if got, want := s.Build != nil, name == "klatch-init" || name == "app"; got != want {
		t.Errorf("%s builds an image = %t, want %t: builds of one tag conflict", name, got, want)
	}
	local := s.isKlatch() || name == "app"
	if local && s.PullPolicy != "never" {
		t.Errorf("%s: pull_policy = %q, want never: a registry may have another image of that name", name, s.PullPolicy)
	}
	if !local && !pinned.MatchString(s.Image) {
		t.Errorf("%s: image = %s, want a patch release", name, s.Image)
	}
	if s.MemoryLimit == "" || s.Logging.Options["max-size"] == "" {
		t.Errorf("%s has no limit for its memory or its log", name)
	}
	if s.Restart != "no" && len(s.Healthcheck.Test) == 0 && name != "app" { // no command exists in every image
		t.Errorf("%s has no health check", name)
	}
	for _, v := range s.Volumes {
		if _, err := os.Stat(v.Source); v.Type == "bind" && err != nil {
			t.Errorf("%s: bind mount: %v", name, err)
		}
	}
}

func TestComposeBindPublishesOnlyTheSite(t *testing.T) {
	var got []string
	for _, s := range composeConfig(t, os.DevNull, withCouchbase, withMonitoring, "BIND=0.0.0.0") {
		for _, port := range s.Ports {
			if port.HostIP != "127.0.0.1" {
				got = append(got, port.Published)
			}
		}
	}
	if want := []string{"8080", "8081"}; !slices.Equal(got, want) {
		t.Errorf("ports beyond loopback = %v, want %v", got, want)
	}
}

func TestDockerContextExcludesSecrets(t *testing.T) {
	file, err := os.Open(repository + "/.dockerignore")
	check(t, err)
	defer file.Close()
	patterns, err := ignorefile.ReadAll(file)
	check(t, err)
	for _, name := range []string{".env", ".git/config", "deploy/secrets/admin_token", "klatch-data/secret"} {
		if ignored, err := patternmatcher.MatchesOrParentMatches(name, patterns); !ignored || err != nil {
			t.Errorf("%s is ignored = %t, %v; want true", name, ignored, err)
		}
	}
}
