package admin

import (
	"testing"

	"klatch/cluster"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/health"
)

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
