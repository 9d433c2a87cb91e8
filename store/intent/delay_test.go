package intent_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
)

var sessionKey = proto.NewKey("t", proto.KindSession, "id")

// logIn writes a session and the record "user" in one transaction, and returns the session's CAS.
func logIn(t *testing.T, s *intent.Store) store.CAS {
	t.Helper()
	written, err := s.Transact(t.Context(), []store.Change{
		{Verb: store.Put, Key: sessionKey, Value: []byte("login"), PutOptions: hourly(store.Absent)},
		{Verb: store.Put, Key: key("user"), Value: []byte("ann"), PutOptions: hourly(store.Absent)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return written[0]
}

func wantLogin(t *testing.T, s *intent.Store, want string) {
	t.Helper()
	record, err := s.Get(t.Context(), sessionKey)
	if user := contents(t, s, "user"); err != nil || string(record.Value) != want || user != "ann " {
		t.Errorf("the session is %q, %v, and the user %q, want %q and ann", record.Value, err, user, want)
	}
}

// slowDisk is a base whose writes each take 10 ms.
type slowDisk struct{ *fake.Shards }

func (d slowDisk) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	time.Sleep(10 * time.Millisecond)
	return d.Shards.Put(ctx, key, value, opts)
}

func TestSaveAfterLoginWaitsForNoCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shards := new(fake.Shards)
		s := intent.New(slowDisk{shards}, nil)
		defer s.Close()
		opts := store.PutOptions{CAS: logIn(t, s), TTL: time.Hour, Durability: store.Relaxed}
		began := time.Now()
		if _, err := s.Put(t.Context(), sessionKey, []byte("save"), opts); err != nil {
			t.Fatal(err)
		}
		if got := time.Since(began); got != 10*time.Millisecond {
			t.Errorf("the save took %v, want the 10ms of one write", got)
		}
		time.Sleep(time.Minute)
		if got := len(shards.Keys()); got != 2 {
			t.Errorf("got %d records, want 2, without the commit record", got)
		}
		shards.Crash(func(n int) int { return n })
		wantLogin(t, s, "save")
	})
}

func TestLoginSurvivesItsNodeBeforeTheCleanup(t *testing.T) {
	for name, crashes := range map[string]bool{"Crash": true, "Close": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBase()
				var state atomic.Uint32
				node := intent.New(&link{base: b, next: func() fate { return fate(state.Load()) }}, nil)
				cas := logIn(t, node)
				if crashes {
					state.Store(uint32(dead))
				}
				node.Close()
				if left := b.left(); !crashes && left != 2 {
					t.Errorf("Close has left %d records, want 2", left)
				}
				survivor := intent.New(b, nil)
				defer survivor.Close()
				wantLogin(t, survivor, "login")
				if _, err := survivor.Put(t.Context(), sessionKey, []byte("save"), hourly(cas)); err != nil {
					t.Errorf("Put with the CAS from Transact = %v, want nil", err)
				}
				wantLogin(t, survivor, "save")
			})
		})
	}
}
