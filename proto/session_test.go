package proto

import (
	"bytes"
	"errors"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"
)

func sampleSession() *Session {
	return &Session{
		Version: 12, Writer: 7, Changed: 11,
		Writes:  []Write{{Version: 11, Writer: 3}, {Version: 12, Writer: 7}},
		Created: time.UnixMilli(1_700_000_000_000), LastAccess: time.UnixMilli(1_700_000_001_000),
		Idle: 30 * time.Minute, Absolute: 400 * 24 * time.Hour, FirstIdle: 10 * time.Minute,
		User: "ann", UserEpoch: 4, TenantEpoch: 6, Route: "n1", DeletedBy: 18,
		Lease: &Lease{Token: 12, Holder: "n2", Writer: 7, TTL: 30 * time.Second, Renewed: 14},
		Attributes: Attributes{}.With(map[string]Attribute{
			"cart": {Kind: JSON, Data: []byte(`{"n":1e400}`)},
			"blob": {Kind: Opaque, Data: []byte{0, 1, 0xff}},
			"":     {Kind: Opaque, Data: []byte{}},
		}, nil),
		RemindedUntil: 15, Notice: &Notice{Session: "id", User: "ann", Queued: 16, Claimed: 17},
		LoginAge: time.Second, Nonce: 5, Parent: 6, Request: 7, Saves: []uint64{8},
		Twin:  &Twin{ID: "twin", Changed: 10, Own: 11},
		Grace: &Grace{Cleared: true, Written: []string{"cart"}, Added: []string{"n"}},
		End:   &End{At: 13, Deleted: true, Successor: "next", Until: time.UnixMilli(1_700_000_002_000)},
	}
}

func TestSessionRoundTrip(t *testing.T) {
	for name, want := range map[string]*Session{
		"full":  sampleSession(),
		"empty": {Created: time.UnixMilli(0), LastAccess: time.UnixMilli(0), Writes: []Write{}, Saves: []uint64{}},
	} {
		got, err := DecodeSession(want.Encode())
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

func TestSessionPreservesUnknownFields(t *testing.T) {
	// Encodes [1,"x",nil], 3.14…
	later := []byte{0x93, 0x01, 0xa1, 'x', 0xc0, 0xcb, 0x40, 0x09, 0x21, 0xfb, 0x54, 0x44, 0x2d, 0x18}
	record := sampleSession()
	record.newer = &NewerElements{2, later}
	encoded := record.Encode()

	got, err := DecodeSession(encoded)
	if err != nil {
		t.Fatal(err)
	}
	changed := got.Clone()
	changed.Stamp(13, 9)
	if again := withoutChecksum(changed.Encode()); !bytes.HasSuffix(again, later) {
		t.Errorf("the record ends in %x, want %x", again[len(again)-len(later):], later)
	}
	if _, err := DecodeSession(changed.Encode()); err != nil {
		t.Error(err)
	}
}

func TestDecodeSessionRejectsNewerSchema(t *testing.T) {
	encoded := withoutChecksum(sampleSession().Encode())
	encoded[3] = sessionSchema + 1 // the schema number follows the 3-byte array header
	if _, err := DecodeSession(encoded); !errors.Is(err, ErrSchema) {
		t.Errorf("error %v, want ErrSchema", err)
	}
}

func TestDecodeSessionRejectsCorruptInput(t *testing.T) {
	encoded := sampleSession().Encode()
	for n := range encoded {
		if _, err := DecodeSession(encoded[:n]); err == nil {
			t.Errorf("the first %d of %d bytes were accepted", n, len(encoded))
		}
	}
	if _, err := DecodeSession(append(encoded, 0xc0)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodeSession(trailing byte) = %v, want ErrCorrupt", err)
	}
	deep := append([]byte{0xdc, 0x00, sessionFields + sessionAppended + 1}, withoutChecksum(encoded)[3:]...)
	deep = append(deep, bytes.Repeat([]byte{0x91}, 1<<20)...)
	if _, err := DecodeSession(deep); !errors.Is(err, ErrCorrupt) {
		t.Errorf("DecodeSession(a million nested arrays) = %v, want ErrCorrupt", err)
	}
}

func TestDecodeSessionDoesNotAllocateCorruptLength(t *testing.T) {
	whole := sampleSession()
	whole.Attributes = Attributes{}.With(map[string]Attribute{"x": {Data: []byte("data")}}, nil)
	head, _, _ := bytes.Cut(withoutChecksum(whole.Encode()), []byte("\xc4\x04data"))
	claim := []byte{0xc6, 0xff, 0xff, 0xff, 0xf0} // a byte string header claiming almost 4 GiB
	corrupt := append(head, claim...)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := DecodeSession(corrupt)
	runtime.ReadMemStats(&after)
	if !errors.Is(err, ErrCorrupt) {
		t.Errorf("error %v, want ErrCorrupt", err)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
		t.Errorf("%d bytes were allocated for %d", n, len(corrupt))
	}
}

func TestStampKeepsTheLastWriteOfEachNode(t *testing.T) {
	s := &Session{}
	var first []Write
	for v := Version(1); v <= 40; v++ {
		s.Stamp(v, uint64(v))
		if v == MaxWrites {
			first = s.Writes
		}
	}
	if len(s.Writes) != MaxWrites || s.Writes[0].Version != 25 || s.Writes[MaxWrites-1].Version != 40 {
		t.Errorf("Writes = %v, want versions 25 to 40", s.Writes)
	}
	if first[0].Version != 1 {
		t.Error("an earlier list of writes was changed in place")
	}
	s.Stamp(41, 30)
	if len(s.Writes) != MaxWrites || s.Writes[0].Version != 25 || slices.Contains(s.Writes, Write{30, 30}) ||
		s.Writes[MaxWrites-1] != (Write{41, 30}) {
		t.Errorf("Writes = %v, want writer 30's entry replaced and last", s.Writes)
	}
}

func TestCloneIsIndependent(t *testing.T) {
	original := sampleSession()
	clone := original.Clone()
	clone.Attributes = clone.Attributes.With(map[string]Attribute{"cart": {}}, nil)
	clone.Stamp(99, 9)
	if !reflect.DeepEqual(original, sampleSession()) {
		t.Error("changing a clone changed the original")
	}
}

func FuzzDecodeSession(f *testing.F) {
	f.Add(sampleSession().Encode())
	f.Add((&Session{}).Encode())
	f.Add(encodeAttributes(withValue(JSON, bytes.Repeat([]byte("1"), minCompressedSession)).Compress()))
	f.Fuzz(func(t *testing.T, p []byte) {
		s, err := DecodeSession(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		again, err := DecodeSession(s.Encode())
		if err != nil {
			t.Fatalf("a decoded record does not survive the codec: %v", err)
		}
		if !reflect.DeepEqual(again, s) {
			t.Errorf("got %+v, want %+v", again, s)
		}
	})
}

func TestUserRoundTrip(t *testing.T) {
	want := &User{
		Version: 12, Epoch: 3, RevokedBy: 4,
		Sessions: []UserSession{
			{ID: "a", Label: "phone", Bound: time.UnixMilli(1_700_000_000_000)},
			{ID: "b", Bound: time.UnixMilli(0), Application: "shop", IsToken: true},
		},
		Revocations: []Revocation{{Epoch: 1}, {Application: "wiki", Epoch: 3, By: 4}},
	}
	got, err := DecodeUser(want.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	want.newer = &NewerElements{1, []byte{0xa1, 'x'}}
	if got, err = DecodeUser(want.Encode()); err != nil || !reflect.DeepEqual(got.Clone(), want) {
		t.Errorf("an element of a later release is lost: %v", err)
	}
}

// A node of 0.4.0 preserves the last two elements when an action changes the session.
func TestSeriesOfPagesEndsWithAChangeThatHasNotUpdatedIt(t *testing.T) {
	encoded := (&Session{Changed: 100, PagesAfter: 90}).Encode()
	if got, err := DecodeSession(encoded); err != nil || got.PagesAfter != 90 {
		t.Fatalf("DecodeSession() = %+v, %v", got, err)
	}
	rewritten := append([]byte{0xdc}, encoded[3:]...) // the shorter header turns the checksum off
	rewritten[bytes.IndexByte(rewritten, 100)]++
	if got, err := DecodeSession(rewritten); err != nil || got.Changed != 101 || got.PagesAfter != 0 {
		t.Errorf("DecodeSession() = %+v, %v; want version 101, and no series", got, err)
	}
}
