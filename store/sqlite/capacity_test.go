package sqlite_test

import (
	"testing"

	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

func TestFullnessFallsAfterDelete(t *testing.T) {
	s, key := open(t, sqlite.Options{}), proto.NewKey("t", proto.KindDocument, "a")
	if _, err := s.Put(t.Context(), key, make([]byte, 2<<20), store.PutOptions{TTL: store.Forever}); err != nil {
		t.Fatal(err)
	}
	before, err := s.Fullness(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(t.Context(), key, store.Any); err != nil {
		t.Fatal(err)
	}
	if after, err := s.Fullness(t.Context()); err != nil || after <= 0 || after > before/2 {
		t.Errorf("Fullness() = %v, %v, want much less than the %v before the delete", after, err, before)
	}
}
