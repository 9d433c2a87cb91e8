package console

import "testing"

func TestSummaryAddsUpUnsupportedCommands(t *testing.T) {
	nodes := make([]node, 3)
	nodes[0].Unsupported = map[string]uint64{"xadd": 2, "blpop": 3}
	nodes[1].Unsupported = map[string]uint64{"xadd": 2}
	if got, want := summarize(nodes).UnsupportedCommands(), "xadd (4) and blpop (3)"; got != want {
		t.Errorf("UnsupportedCommands() = %q, want %q", got, want)
	}
}
