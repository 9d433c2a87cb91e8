package changefeed

import (
	"errors"
	"reflect"
	"testing"

	"klatch/proto"
)

func sampleChanges() checkpoint {
	return checkpoint{
		Holder: proto.Sender{Node: "n1", Incarnation: 7}, Term: 3, Sequence: "12-g1AAAA", Last: 42,
		Pending: []pendingChange{{ID: "cart/ann", Version: 41}, {ID: "cart/bob", Deleted: true, Version: 42}},
		Created: "1700000000",
	}
}

func FuzzDecodeCheckpoint(f *testing.F) {
	f.Add(sampleChanges().Encode())
	f.Add(checkpoint{}.Encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		record, err := decodeCheckpoint(p)
		if err != nil {
			if !errors.Is(err, proto.ErrCorrupt) && !errors.Is(err, proto.ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		again, err := decodeCheckpoint(record.Encode())
		if err != nil || !reflect.DeepEqual(again, record) {
			t.Errorf("got %+v, %v after another round, want %+v", again, err, record)
		}
	})
}

func TestCheckpointRoundTrip(t *testing.T) {
	want := sampleChanges()
	if got, err := decodeCheckpoint(want.Encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func TestRestoredCheckpointHasNoHolder(t *testing.T) {
	want := sampleChanges()
	restored := kindCheckpoint.Info().Restore.Renew(want.Encode(), nil)
	want.Holder = proto.Sender{}
	if got, err := decodeCheckpoint(restored); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}
