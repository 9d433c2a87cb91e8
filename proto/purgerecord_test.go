package proto

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

func samplePurges() PurgeRecord {
	return PurgeRecord{Epoch: 1 << 40, Floor: 3, Generations: []Generation{
		{Scope: "tag:red", Epoch: 4, Time: time.UnixMilli(1_700_000_000_123)},
		{Scope: "url:/ä", Epoch: 1 << 40, Time: time.UnixMilli(1_700_000_000_456)},
	}}
}

// Nodes replace a corrupt record with one that purges everything. One that seemed newer would disable the cache.
func TestPurgeRecordOfLowerSchemaIsCorrupt(t *testing.T) {
	schemaOne := []byte{0x94, 1, 7, 0, 0x90}
	if _, err := DecodePurgeRecord(schemaOne); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodePurgeRecord() = %v, want ErrCorrupt", err)
	}
}

func TestPurgeRecordRoundTrip(t *testing.T) {
	for _, want := range []PurgeRecord{
		samplePurges(), {Generations: []Generation{}}, {Epoch: 9, Generations: []Generation{}, Older: PurgeLink{2, 8}},
	} {
		got, err := DecodePurgeRecord(want.Encode())
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	whole := samplePurges().Encode()
	for n := range whole {
		if _, err := DecodePurgeRecord(whole[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("the first %d bytes: error %v", n, err)
		}
	}
}

func FuzzDecodePurgeRecord(f *testing.F) {
	f.Add(samplePurges().Encode())
	f.Add(PurgeRecord{}.Encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		record, err := DecodePurgeRecord(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		again, err := DecodePurgeRecord(record.Encode())
		if err != nil || !reflect.DeepEqual(again, record) {
			t.Errorf("got %+v, %v, want %+v", again, err, record)
		}
	})
}
