package console

import (
	"strings"
	"testing"

	"klatch/cluster"
	"klatch/internal/admin"
	"klatch/internal/admin/agent"
)

func TestFailedNodeIsShownAsFailed(t *testing.T) {
	n := admin.Node{Member: cluster.Member{Name: "n1"}}
	if got := picture([]admin.Node{n}); !strings.Contains(string(got), ">failed<") {
		t.Errorf("picture = %s, want the state failed", got)
	}
	n.State, n.Problems = "ready", []agent.Problem{{Name: "disk-low"}} // from its last report
	data := []row{{Node: n}}
	got, err := request{console: withoutCluster()}.render("nodes", "main", frame{Data: data})
	if !strings.Contains(got, ">failed<") {
		t.Errorf("the Nodes page = %s, %v, want the state failed", got, err)
	}
}
