package proto

import (
	"bytes"
	"errors"
	"reflect"
	"testing"
	"time"
)

func sampleDocument() *Document {
	return &Document{
		Version: 12, Writer: 7, Writes: []Write{{Version: 11, Writer: 3}, {Version: 12, Writer: 7}},
		ID: "price list/2026", Expires: time.UnixMilli(1_700_000_000_000),
		ContentType: "text/plain; charset=utf-8", Body: []byte{0, 1, 0xff},
	}
}

func TestDocumentRoundTrip(t *testing.T) {
	for name, want := range map[string]*Document{
		"full":      sampleDocument(),
		"empty":     {Writes: []Write{}, ID: "a", Body: []byte{}},
		"tombstone": {Version: 13, Writer: 7, Writes: []Write{{Version: 13, Writer: 7}}, ID: "a", Deleted: true},
	} {
		got, err := DecodeDocument(want.Encode())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestDocumentPreservesUnknownFields(t *testing.T) {
	later := []byte{0x92, 0x01, 0xa1, 'x', 0xc0} // encodes [1,"x"], nil
	record := sampleDocument()
	record.newer = &NewerElements{2, later}
	got, err := DecodeDocument(record.Encode())
	if err != nil {
		t.Fatal(err)
	}
	changed := got.Clone()
	changed.Stamp(13, 9)
	if !bytes.HasSuffix(withoutChecksum(changed.Encode()), later) {
		t.Errorf("the record ends in %x, want %x", changed.Encode()[len(changed.Encode())-len(later):], later)
	}
	if !reflect.DeepEqual(got.Writes, sampleDocument().Writes) {
		t.Error("changing a clone changed the original")
	}
}

func TestEventDeadOnlyWithoutVersion(t *testing.T) {
	for _, cause := range []Cause{Destroyed, Expired} {
		if !(Event{Cause: cause}).Dead() || (Event{Cause: cause, Version: 1}).Dead() {
			t.Errorf("%s: want Dead() for a session but not for a document", cause)
		}
	}
}

func FuzzDecodeDocument(f *testing.F) {
	f.Add(sampleDocument().Encode())
	f.Add((&Document{Deleted: true}).Encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		record, err := DecodeDocument(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		again, err := DecodeDocument(record.Encode())
		if err != nil {
			t.Fatalf("a decoded record does not survive the codec: %v", err)
		}
		if !reflect.DeepEqual(again, record) {
			t.Errorf("got %+v, want %+v", again, record)
		}
	})
}

func TestDocumentWithoutLastFieldIsRefused(t *testing.T) {
	encoded := (&Document{Body: []byte("tea")}).Encode()
	encoded = encoded[:len(encoded)-1] // an empty field takes one byte
	encoded[0]--                       // the length of the array
	if got, err := DecodeDocument(encoded); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodeDocument() = %+v, %v, want ErrCorrupt", got, err)
	}
}
