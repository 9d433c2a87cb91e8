package main

import (
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// mustRun runs a command that must succeed, and returns its standard output and standard error.
func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	root := newRoot()
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(idsLast(args))
	if err := root.ExecuteContext(t.Context()); err != nil {
		t.Fatalf("klatch %s: %v", args, err)
	}
	return out.String()
}

// wantWords checks that out contains want, however its columns are aligned.
func wantWords(t *testing.T, out, want string) {
	t.Helper()
	if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		t.Errorf("got\n%s\nwant %q in it", out, want)
	}
}

// waitForOutput repeats a command until it prints want.
func waitForOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	testkit.WaitFor(t, 30*time.Second, want, func() bool {
		out, _ := run(t, args...)
		return strings.Contains(out, want)
	})
}
