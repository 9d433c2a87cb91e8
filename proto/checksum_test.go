package proto

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"testing"
)

// withoutChecksum returns a record as a release before 0.5.0 writes it.
func withoutChecksum(record []byte) []byte {
	elements := byte(binary.BigEndian.Uint32(record[1:]))
	return slices.Concat([]byte{0xdc, 0, elements - 1}, record[5:len(record)-6])
}

func TestEveryChangedByteIsDetected(t *testing.T) {
	for name, tt := range map[string]struct {
		encoded []byte
		decode  func(Key, []byte) (any, error)
	}{
		"session":  {sampleSession().Encode(), decoding(DecodeSession)},
		"document": {sampleDocument().Encode(), decoding(DecodeDocument)},
		"user":     {(&User{Version: 7, Epoch: 1000}).Encode(), decoding(DecodeUser)},
		"epoch":    {(&TenantEpoch{Version: 1000}).Encode(), decoding(DecodeTenantEpoch)},
	} {
		for i := range tt.encoded {
			for flipped := 1; flipped < 256; flipped++ {
				changed := bytes.Clone(tt.encoded)
				changed[i] ^= byte(flipped)
				_, err := tt.decode(Key{}, changed)
				if err == nil || (i > 0 && !errors.Is(err, ErrCorrupt)) {
					t.Fatalf("%s with byte %d changed to %#x: got %v, want ErrCorrupt", name, i, changed[i], err)
				}
			}
		}
	}
}

// An older node preserves the checksum as an unknown element, after the fields that it has changed.
func TestRecordRewrittenByOlderNodeIsReadable(t *testing.T) {
	original := sampleSession().Encode()
	want := sampleSession()
	want.Stamp(13, 9)
	rewritten := slices.Concat(withoutChecksum(want.Encode()), original[len(original)-6:])
	rewritten[2]++

	got, err := DecodeSession(rewritten)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v, want %+v", got, err, want)
	}
	if !bytes.Equal(got.Encode(), want.Encode()) {
		t.Error("the next write keeps the outdated checksum")
	}
}
