package driver

import (
	"testing"

	"klatch/proto"
)

func TestRange(t *testing.T) {
	for id, want := range map[string]string{"": "t/s0", "a": "t/s/b", "\xff": "t/s0", "a\xff\xff": "t/s/b"} {
		from, to := Range(proto.Key{Tenant: "t", Kind: 's', ID: id})
		if from != "t/s/"+id || to != want {
			t.Errorf("Range for the ID %q = %q, %q, want %q, %q", id, from, to, "t/s/"+id, want)
		}
	}
}
