package liveness

import (
	"context"
	"testing"

	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestOnlyTheStoreSaysThatABootHasEnded(t *testing.T) {
	records := memory.New(memory.Options{})
	incarnation := proto.Sender{Node: "n1", Incarnation: 7}
	if !Ended(records, "t", incarnation) {
		t.Error("one without a record has not ended")
	}
	put := func(value []byte) {
		if _, err := records.Put(context.Background(), proto.NodeKey("t", "n1"), value, store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
	}
	for name, test := range map[string]struct {
		value []byte
		ended bool
	}{
		"its own record":               {proto.NodeRecord{Incarnation: 7}.Encode(), false},
		"the record of its next boot":  {proto.NodeRecord{Incarnation: 8}.Encode(), true},
		"a record that cannot be read": {[]byte("x"), false},
	} {
		put(test.value)
		if Ended(records, "t", incarnation) != test.ended {
			t.Errorf("%s: ended is %v", name, !test.ended)
		}
	}
	if err := records.Close(); err != nil {
		t.Fatal(err)
	}
	if Ended(records, "t", incarnation) {
		t.Error("a boot has ended because the store does not answer")
	}
}
