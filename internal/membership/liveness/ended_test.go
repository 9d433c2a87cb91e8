package liveness

import (
	"context"
	"testing"

	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestEndedRequiresProofFromStore(t *testing.T) {
	records := memory.New(memory.Options{})
	incarnation := proto.Sender{Node: "n1", Incarnation: 7}
	if !Ended(records, incarnation) {
		t.Error("Ended() without a record = false, want true")
	}
	put := func(value []byte) {
		if _, err := records.Put(context.Background(), nodeKey("n1"), value,
			store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
	}
	for name, test := range map[string]struct {
		value []byte
		ended bool
	}{
		"its own record":               {proto.NodeRecord{Incarnation: 7}.Encode(), false},
		"a newer incarnation":          {proto.NodeRecord{Incarnation: 8}.Encode(), true},
		"a record that cannot be read": {[]byte("x"), false},
	} {
		put(test.value)
		if Ended(records, incarnation) != test.ended {
			t.Errorf("%s: Ended() = %t, want %t", name, !test.ended, test.ended)
		}
	}
	if err := records.Close(); err != nil {
		t.Fatal(err)
	}
	if Ended(records, incarnation) {
		t.Error("Ended() with the store unavailable = true, want false")
	}
}
