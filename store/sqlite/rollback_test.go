package sqlite

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
)

func TestCASDoesNotRepeatAfterRollback(t *testing.T) {
	path, now := filepath.Join(t.TempDir(), "klatch.db"), time.Now()
	put := func() store.CAS {
		now = now.Add(time.Second)
		s, err := Open(t.Context(), Options{Path: path, Now: func() time.Time { return now }})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		cas, err := s.Put(t.Context(), proto.NewKey("t", proto.KindSession, "a"), nil, store.PutOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return cas
	}
	put()
	older, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lost := put()
	if err := os.WriteFile(path, older, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := put(); got == lost {
		t.Errorf("Put() after the rollback = %d, want another CAS than that of the lost write", got)
	}
}
