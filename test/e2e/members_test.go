//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// awaitOutput repeats a command until its output matches a pattern.
func (n *node) awaitOutput(t *testing.T, pattern string, args ...string) {
	t.Helper()
	testcluster.Eventually(t, func() error {
		if _, stdout, stderr := n.command(args...); !regexp.MustCompile(pattern).MatchString(stdout) {
			return fmt.Errorf("klatch %v = %s%s, want %s", args, stdout, stderr, pattern)
		}
		return nil
	})
}

func startEmbedded(t *testing.T) nodes {
	all := newNodes(t, 3)
	for _, n := range all {
		n.startOn("cluster:data", "--store.bootstrap=n1,n2,n3",
			"--join="+all[0].Gossip+","+all[1].Gossip+","+all[2].Gossip)
	}
	for _, n := range all {
		n.WaitMembers(3)
		n.awaitOutput(t, `(?s)( (leader|voter) +\d+ .*){3}any one of them may fail`, "members")
	}
	return all
}

func TestMembersShowsTheStoreThroughADrain(t *testing.T) {
	t.Parallel()
	all := startEmbedded(t)
	var view struct {
		FaultTolerance int
		Members        []struct{ Leader bool }
	}
	_, text, _ := all[0].command("members", "-o", "json")
	check(t, json.Unmarshal([]byte(text), &view))
	if view.FaultTolerance != 1 || strings.Count(text, `"leader":true`) != 1 || strings.Count(text, `"voter"`) != 3 {
		t.Errorf("members = %s, want three voters, one leader and a fault tolerance of 1", text)
	}

	// n3 is drained through n1, and then n2 through itself, which shrinks the store to n1.
	if code, stdout, stderr := all[0].command("drain", "n3", "--wait"); code != 0 {
		t.Fatalf("drain n3 --wait: exit status %d: %s%s", code, stdout, stderr)
	}
	all[2].Kill()
	all[0].awaitOutput(t, `(?s)n3 +stopped [^\n]* voter +- .*n3 has stopped\. If another node fails`, "members")
	all[0].awaitOutput(t, `(?s)^[^\n]*because n3 has stopped`, "status")
	all[0].awaitOutput(t, `"faultTolerance":0`, "members", "-o", "json")
	if code, stdout, stderr := all[1].command("drain", "--wait"); !strings.Contains(stdout, "n2 has stopped") {
		t.Fatalf("drain --wait: exit status %d: %s%s", code, stdout, stderr)
	}
	all[1].Kill()
	all[0].awaitOutput(t, `^NAME.*\nn1 +ready .* leader +0 .*\nThe data is on n1 only`, "members")
}

func TestDrainWaitFailsWithoutAHandover(t *testing.T) {
	t.Parallel()
	all := startEmbedded(t)
	all[1].Pause() // for all that n1 knows, n2 is running, and needs it for a quorum
	defer all[1].Kill()
	all[2].Kill()
	if code, stdout, stderr := all[0].command("drain", "--wait"); code != 1 || !strings.Contains(stderr, "keep it") {
		t.Errorf("drain --wait: exit status %d, want 1 and the advice to keep the disk: %s%s", code, stdout, stderr)
	}
	if all[0].Wait() == nil {
		t.Error("the node's exit status = 0, want a failure too")
	}
}

func TestMembersRemoveChangesNothingWithoutAQuorum(t *testing.T) {
	t.Parallel()
	all := startEmbedded(t)
	all[1].Kill()
	all[2].Kill()
	const bothFailed = `(?s)no quorum.*n2 and n3: they crashed`
	all[0].awaitOutput(t, bothFailed, "status")
	for _, name := range []string{"n2", "n3"} {
		if code, _, stderr := all[0].command("members", "remove", name); !strings.Contains(stderr, "no quorum") {
			t.Errorf("members remove %s: exit status %d: %s, want a refusal", name, code, stderr)
		}
	}
	all[0].awaitOutput(t, bothFailed, "status")
}

func TestConsoleListsAndRemovesAStoppedVoter(t *testing.T) {
	t.Parallel()
	all := startEmbedded(t)
	if code, stdout, stderr := all[2].command("drain", "--wait"); code != 0 {
		t.Fatalf("drain --wait: exit status %d: %s%s", code, stdout, stderr)
	}
	o := openConsole(t, all, "/nodes")
	o.reloadUntil("/nodes", "main", `(?s)leader, lag \d+.*n3\s+stopped.*voter`)
	o.shoot("stopped-voter")
	o.click("#n3 .button")
	o.accept("Remove n3")
	all[0].awaitOutput(t, `^NAME.*\nn1 .*\nn2 .*\nThe data is on n1 and n2\.`, "members")
}
