package admin

import (
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/health"
)

func TestAdviceRemovesOnlyNodesThatFailedLongAgo(t *testing.T) {
	recent := Node{Member: cluster.Member{Name: "n2", FailedFor: time.Minute}}
	old := func(name string) Node { return Node{Member: cluster.Member{Name: name, FailedFor: time.Hour}} }
	noQuorum := Node{Member: cluster.Member{Name: "n4", Alive: true}}
	noQuorum.Problems = []agent.Problem{{Name: health.NoQuorum.Name}}
	for want, nodes := range map[string][]Node{
		"start it again":   {recent},
		"start them again": {old("n1"), old("n3"), noQuorum},
		"Only if n1 and n3 will never return, run klatch members remove n1; klatch members remove n3": {
			old("n1"), recent, old("n3"),
		},
	} {
		problems := judge(nodes).Problems
		if got := problems[len(problems)-1].Text; !strings.HasSuffix(got, want) {
			t.Errorf("advice = %q, want it to end with %q", got, want)
		}
	}
}

func TestHeadlineIsTheWorstProblem(t *testing.T) {
	with := func(node, problem string) Node {
		n := Node{Member: cluster.Member{Name: node, Alive: problem != failed}}
		n.Problems = []agent.Problem{{Name: problem, Text: problem + ": advice"}}
		return n
	}
	order := []string{
		"store-lost", "no-quorum", "store-down", "cpu-low", "store-full", failed, "store-degraded", "store-rolled-back",
		"member-away", "backup-failed", "udp-blocked",
	}
	for i, worse := range order {
		for _, milder := range order[i+1:] {
			got := judge([]Node{with("n1", milder), with("n2", worse), with("n3", milder)})
			if got.Problems[0].Name != worse || !strings.Contains(got.Sentence, worse) {
				t.Errorf("headline = %q, want one about %s", got.Sentence, worse)
			}
		}
	}
}

func TestEveryProblemHasRank(t *testing.T) {
	for _, kind := range new(health.Problems).Kinds() {
		if rank(kind.Name) == rank(unranked) {
			t.Errorf("%s is missing from worstFirst", kind.Name)
		}
	}
}

func TestNodeBehindABrokenLinkHasNotFailed(t *testing.T) {
	self := Node{Member: cluster.Member{Name: "n1", Self: true, Alive: true}}
	self.Relayed = []string{"n2"}
	got := judge([]Node{self, {Member: cluster.Member{Name: "n2"}}, {Member: cluster.Member{Name: "n3"}}}).Sentence
	if want := "n3 has failed."; got != want {
		t.Errorf("headline = %q, want %q", got, want)
	}
}

func TestNotAllNodesAreReadyWhileAVoterHasStopped(t *testing.T) {
	n := Node{Member: cluster.Member{Name: "n1", Alive: true}}
	n.Ready = true
	n.Problems = []agent.Problem{{Name: health.MemberAway.Name, Text: "n3 has stopped: start it"}}
	if got, want := judge([]Node{n, n}).Ready, "2 nodes are ready."; got != want {
		t.Errorf("Ready = %q, want %q", got, want)
	}
}
