package console

import (
	"strings"
	"testing"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/health"
)

func TestJudgePutsTheLostQuorumFirst(t *testing.T) {
	survivor := node{Member: cluster.Member{Name: "n3", Alive: true}}
	survivor.Problems = []inspect.Problem{
		{Name: health.StoreDown.Name, Text: "the store is down: wait"},
		{Name: health.NoQuorum.Name, Text: "the store has no quorum, so run klatch store recover: details"},
	}
	got := judge([]node{{Member: cluster.Member{Name: "n1"}}, survivor}).Sentence
	if want := "The store has no quorum, so run klatch store recover."; got != want {
		t.Errorf("headline = %q, want %q", got, want)
	}
}

func TestFailedNodeIsShownAsFailed(t *testing.T) {
	n := node{Member: cluster.Member{Name: "n1"}}
	if got := picture([]node{n}); !strings.Contains(string(got), ">failed<") {
		t.Errorf("picture = %s, want the state failed", got)
	}
	n.State, n.Problems = "ready", []inspect.Problem{{Name: "disk-low"}} // from its last report
	data := map[string]any{"Rows": []row{{node: n}}}
	got, err := request{Console: &Console{}}.render("nodes", "main", frame{Data: data})
	if !strings.Contains(got, ">failed<") {
		t.Errorf("the Nodes page = %s, %v, want the state failed", got, err)
	}
}

func TestSentenceKeepsTheCaseOfNames(t *testing.T) {
	for text, want := range map[string]string{
		"n1 is alive": "n1 is alive.", "klatch-a is alive.": "klatch-a is alive.",
		"the disk is full": "The disk is full.",
	} {
		if got := sentence(text); got != want {
			t.Errorf("sentence(%q) = %q, want %q", text, got, want)
		}
	}
}
