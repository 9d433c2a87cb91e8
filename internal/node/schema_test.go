package node

import (
	"strings"
	"testing"

	"klatch/cluster"
	"klatch/internal/sessiondb"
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
		want       sessiondb.Compression
	}{
		{"new old", sessiondb.CompressNone},
		{"new old-failed", sessiondb.CompressNone},
		{"new unknown", sessiondb.CompressOversized},
		{"new", sessiondb.CompressLarge},
		{"new unknown", sessiondb.CompressLarge},
		{"new unknown old", sessiondb.CompressNone},
	} {
		gate.review(strings.Fields(step.registered), members)
		if got := gate.compression(); got != step.want {
			t.Errorf("step %d, with %q: compression = %d, want %d", i, step.registered, got, step.want)
		}
	}
}
