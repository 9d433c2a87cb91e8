package console

import (
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/admin"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/vitals"
)

func TestFailedNodeIsShownAsFailed(t *testing.T) {
	n := admin.Node{Member: cluster.Member{Name: "n1"}}
	if got := ring([]admin.Node{n}, time.Now()); !strings.Contains(string(got), ">failed<") {
		t.Errorf("ring = %s, want the state failed", got)
	}
	n.State, n.Problems = "ready", []agent.Problem{{Name: "disk-low"}} // from its last report
	data := []row{{Node: n}}
	got, err := request{console: withoutCluster()}.render("nodes", "main", frame{Data: data})
	if !strings.Contains(got, ">failed<") {
		t.Errorf("the Nodes page = %s, %v, want the state failed", got, err)
	}
}

func TestNodesPageShowsUsageOfIdleNode(t *testing.T) {
	n := admin.Node{Member: cluster.Member{Name: "n1", Alive: true}}
	n.Samples = []vitals.Sample{{CPU: vitals.Interval / 250, Memory: 64 << 20}}
	rows := []row{{Node: n, load: loadOf(n, time.Now())}}
	got, err := request{console: withoutCluster()}.render("nodes", "main", frame{Data: rows})
	for _, want := range []string{"0.4 % of one core", "64 MiB"} {
		if !strings.Contains(got, want) {
			t.Errorf("the Nodes page = %s, %v, want %q", got, err, want)
		}
	}
}
