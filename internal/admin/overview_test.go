package admin

import (
	"testing"

	"klatch/cluster"
	"klatch/internal/admin/agent"
	"klatch/internal/telemetry/health"
)

func TestOverviewAddsUpUnsupportedCommands(t *testing.T) {
	nodes := make([]Node, 3)
	nodes[0].Unsupported = map[string]uint64{"xadd": 2, "blpop": 3}
	nodes[1].Unsupported = map[string]uint64{"xadd": 2}
	if got, want := Summarize(nodes).UnsupportedCommands(), "xadd (4) and blpop (3)"; got != want {
		t.Errorf("UnsupportedCommands() = %q, want %q", got, want)
	}
}

func TestJudgePutsTheLostQuorumFirst(t *testing.T) {
	survivor := Node{Member: cluster.Member{Name: "n3", Alive: true}}
	survivor.Problems = []agent.Problem{
		{Name: health.StoreDown.Name, Text: "the store is down: wait"},
		{Name: health.NoQuorum.Name, Text: "the store has no quorum, so run klatch store recover: details"},
	}
	got := judge([]Node{{Member: cluster.Member{Name: "n1"}}, survivor}).Sentence
	if want := "The store has no quorum, so run klatch store recover."; got != want {
		t.Errorf("headline = %q, want %q", got, want)
	}
}

func TestSentenceKeepsTheCaseOfNames(t *testing.T) {
	for text, want := range map[string]string{
		"n1 is alive": "n1 is alive.", "klatch-a is alive.": "klatch-a is alive.",
		"the disk is full": "The disk is full.",
	} {
		if got := Sentence(text); got != want {
			t.Errorf("sentence(%q) = %q, want %q", text, got, want)
		}
	}
}
