package cache

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestBuildsShareInvalidationsButNoValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 40
		builds := []string{"shop", "admin", "shop", "admin"}
		var loads atomic.Int64
		var all []*Cache[int, string]
		for i, hub := range newHubs(t, len(builds)) {
			hub.build = func() string { return builds[i] }
			all = append(all, New(hub, "roles", func(context.Context, int) (string, error) {
				loads.Add(1)
				return builds[i], nil
			}, Options[int, string]{}))
		}
		for range 2 {
			for key := range keys {
				for i, cache := range all {
					if got, err := cache.Get(t.Context(), key); got != builds[i] || err != nil {
						t.Fatalf("Get(%d) = %q, %v, want %q", key, got, err, builds[i])
					}
				}
			}
			if got := loads.Swap(0); got != 2*keys {
				t.Errorf("got %d loads, want %d, one per key and build", got, 2*keys)
			}
			if err := all[0].InvalidateAll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// The test runs copies of its own executable, of which one has an extra byte.
func TestBuildIDFollowsTheExecutablesContent(t *testing.T) {
	own, err := hashExecutable()
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("PRINT_BUILD") != "" {
		t.Log(own)
		return
	}
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, extra := range []string{"", "x"} {
		program := filepath.Join(t.TempDir(), "other.exe")
		if err := os.WriteFile(program, append(content, extra...), 0o700); err != nil {
			t.Fatal(err)
		}
		run := exec.CommandContext(t.Context(), program, "-test.v", "-test.run="+t.Name())
		run.Env = append(os.Environ(), "PRINT_BUILD=1")
		out, err := run.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if got, want := strings.Contains(string(out), own), extra == ""; got != want {
			t.Errorf("the copy with the suffix %q has the same ID: got %v, want %v", extra, got, want)
		}
	}
}
