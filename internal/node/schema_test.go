package node

import (
	"strings"
	"testing"

	"klatch/cluster"
	"klatch/proto"
)

func TestSchemaGateFollowsRegisteredNodes(t *testing.T) {
	members := []cluster.Member{
		{Name: "new", Alive: true, Meta: proto.NodeMeta{SessionSchema: proto.CompressedSessionSchema}},
		{Name: "old", Alive: true},
		{Name: "old-failed"},
	}
	var gate schemaGate
	for i, step := range []struct {
		registered string
		want       bool
	}{
		{"new old", false},
		{"new old-failed", false},
		{"new unknown", false},
		{"new", true},
		{"new unknown", true},
		{"new unknown old", false},
	} {
		gate.review(strings.Fields(step.registered), members)
		if got := gate.open.Load(); got != step.want {
			t.Errorf("step %d, with %q: open = %t, want %t", i, step.registered, got, step.want)
		}
	}
}
