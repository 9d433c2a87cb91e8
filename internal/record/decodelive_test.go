package record

import (
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
)

func TestDecodeLiveSkipsDeadRecordsAndBypassesTheCache(t *testing.T) {
	table := newNotes(Options{Publisher: fake.Publisher{}})
	defer table.engine.Close()
	for name, data := range map[string][]byte{
		"live":      at(1, "text").encode(),
		"tombstone": at(2, "").encode(),
		"expired":   (&note{Text: "text", Deadline: time.Now().Add(-time.Hour)}).encode(),
		"corrupt":   []byte("corrupt"),
	} {
		if _, got := table.DecodeLive(proto.NewKey("t", proto.KindDocument, name), data); got != (name == "live") {
			t.Errorf("DecodeLive(%s) = %t, want %t", name, got, !got)
		}
	}
	if got := table.engine.Cached(); len(got) != 0 {
		t.Errorf("the cache has %v, want nothing", got)
	}
}
