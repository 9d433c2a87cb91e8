package proto

import (
	"errors"
	"reflect"
	"testing"
)

func sampleChanges() ChangeRecord {
	return ChangeRecord{
		Holder: sender, Term: 3, Sequence: "12-g1AAAA", Last: 42,
		Pending: []OriginChange{{ID: "cart/ann", Version: 41}, {ID: "cart/bob", Deleted: true, Version: 42}},
		Created: "1700000000",
	}
}

func FuzzDecodeChangeRecord(f *testing.F) {
	f.Add(sampleChanges().Encode())
	f.Add(ChangeRecord{}.Encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		record, err := DecodeChangeRecord(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		again, err := DecodeChangeRecord(record.Encode())
		if err != nil || !reflect.DeepEqual(again, record) {
			t.Errorf("got %+v, %v after another round, want %+v", again, err, record)
		}
	})
}

func TestChangeRecordRoundTrip(t *testing.T) {
	want := sampleChanges()
	if got, err := DecodeChangeRecord(want.Encode()); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}
