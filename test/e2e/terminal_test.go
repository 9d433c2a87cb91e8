//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// follow runs a command against the node until the test ends. expect waits for its output to match a pattern.
func (n *node) follow(args ...string) (expect func(pattern string)) {
	process := testcluster.Start(n.t, n.Command(append(args, "--admin", n.Admin)...))
	n.t.Cleanup(func() {
		process.Signal(os.Interrupt)
		if err := process.Wait(); err != nil {
			n.t.Errorf("%v after Ctrl-C: %v", args, err)
		}
	})
	return func(pattern string) { process.WaitLog(pattern) }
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
			_, stdout, stderr := klatch(t, "", nil, command, "--admin", all[0].Admin)
			return matchOutput(pattern, stdout+stderr)
		})
	}
	watch := all[0].follow("session", "watch")
	watch(`watching`)
	path, created := all[1].create(`{}`)
	watch(`created +` + created.session.ID)
	all[1].do("DELETE", path, "", []int{204})
	watch(`destroyed +` + created.session.ID)

	all[1].Kill()
	prints("status", `(?s)n2: it crashed or is partitioned.*node n1 is`)

	all[1].Restart()
	all.waitHealthy()
}
