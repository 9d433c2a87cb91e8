// Package testkit holds what the tests of several packages share. Only tests import it.
package testkit

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Integration marks a test that waits on real time, starts many processes or writes a lot of data. It skips the test
// under -short. "make test" uses -short; "make integration" runs the top-level tests that call Integration themselves,
// so do not call it from a helper.
func Integration(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("NOT TESTED: integration tests; run make integration")
	}
}

// Unavailable ends a test that cannot run on this machine. The reason says what is missing and how to get it; "make
// test" prints it in its summary. The test is skipped, unless the environment has CI=true: then it fails.
func Unavailable(t testing.TB, reason string) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf("%s (a failure, because CI=true)", reason)
	}
	t.Skip("NOT TESTED: " + reason)
}

// Program returns the path of an executable. It searches PATH, then the directories that match the glob patterns in
// dirs, then the system's sbin directories. If there is none, it ends the test with [Unavailable].
func Program(t testing.TB, name string, dirs ...string) string {
	t.Helper()
	path, ok := lookPath(name, dirs)
	if !ok {
		Unavailable(t, name+" is not installed; add it to PATH, or run make tools")
	}
	return path
}

func lookPath(name string, dirs []string) (string, bool) {
	if path, err := exec.LookPath(name); err == nil {
		return path, true
	}
	for _, pattern := range append(dirs, "/usr/sbin", "/usr/local/sbin", "/sbin") {
		matches, _ := filepath.Glob(filepath.Join(pattern, name)) // the only error is a malformed pattern
		for _, match := range matches {
			if path, err := exec.LookPath(match); err == nil {
				return path, true
			}
		}
	}
	return "", false
}
