//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"klatch/internal/testkit"
)

// follow runs a command against the node until the test ends. expect waits for its output to match a pattern.
func (n *node) follow(args ...string) (expect func(pattern string)) {
	t := n.t
	out, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	command := exec.Command(binary, append(args, "--admin", n.admin)...)
	command.Stdout, command.Stderr = out, out
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Signal(os.Interrupt)
		if err := command.Wait(); err != nil {
			t.Errorf("%v after Ctrl-C: %v", args, err)
		}
	})
	return func(pattern string) {
		t.Helper()
		testkit.Eventually(t, maxWait, func() error {
			text, _ := os.ReadFile(out.Name())
			return matchOutput(pattern, string(text))
		})
	}
}

func matchOutput(pattern, text string) error {
	if !regexp.MustCompile(pattern).MatchString(text) {
		return fmt.Errorf("%q is missing in:\n%s", pattern, text)
	}
	return nil
}

func TestTerminalShowsActivityOfAnotherNode(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 2)
	prints := func(command, pattern string) {
		t.Helper()
		testkit.Eventually(t, maxWait, func() error {
			_, stdout, stderr := klatch(t, "", nil, command, "--admin", all[0].admin)
			return matchOutput(pattern, stdout+stderr)
		})
	}
	watch := all[0].follow("session", "watch")
	watch(`watching`)
	path, created := all[1].create(`{}`)
	watch(`created +` + created.session.ID)
	all[1].do("DELETE", path, "", []int{204})
	watch(`destroyed +` + created.session.ID)

	all[1].kill()
	prints("status", `(?s)n2: it crashed or is partitioned.*node n1 is`)

	all[1].restart()
	all.waitWhole()
}
