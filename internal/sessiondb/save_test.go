package sessiondb

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// behind creates a session with x=1 and modifies it on node 0. The invalidation is dropped, leaving node 1 with a stale
// cache entry.
func behind(t *testing.T, n *nodes, change func(s *Session)) (id string, current *Session) {
	t.Helper()
	s := n.create(0, map[string]string{"x": "1"})
	n.load(1, s.ID())
	n.cut.Store(true)
	change(s)
	if err := n.all[0].Commit(t.Context(), s, Request{}); err != nil {
		t.Fatal(err)
	}
	return s.ID(), s
}

func set(value string) func(s *Session) {
	return func(s *Session) { s.Set("x", Bytes([]byte(value))) }
}

func TestCommitDoesNotTrustStaleNoOp(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id, _ := behind(t, n, set("2"))
		late := n.load(1, id)
		late.Set("x", Bytes([]byte("1"))) // matches node 1's stale entry
		if err := n.all[1].Commit(t.Context(), late, Request{}); err != nil {
			t.Fatal(err)
		}
		got, err := n.all[2].Load(t.Context(), id, LoadOptions{Level: record.Latest})
		if err != nil {
			t.Fatal(err)
		}
		n.expectContent(got, map[string]string{"x": "1"})
	})
}

func TestCommitNoOpDetectsLostLease(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		onVirtualTime(t, func(o *Options) {
			o.Sticky, o.Gone = sticky, func(proto.Sender) bool { return true } // leases can be taken over immediately
		}, func(t *testing.T, n *nodes) {
			id := n.create(0, map[string]string{"x": "1"}).ID()
			lease, err := n.all[0].Acquire(t.Context(), id, locks.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer lease.Release(t.Context())
			n.cut.Store(true)
			other := n.load(1, id)
			set("2")(other)
			if err := n.all[1].Commit(t.Context(), other, Request{}); err != nil {
				t.Fatal(err)
			}
			set("1")(lease.Session)
			err = n.all[0].Commit(t.Context(), lease.Session, Request{Release: sticky})
			if !errors.Is(err, rules.ErrLockLost) {
				t.Errorf("Commit() with sticky = %v: got %v, want ErrLockLost", sticky, err)
			}
		})
	}
}

func TestUpdateIgnoresStaleEntry(t *testing.T) {
	errPrecondition := errors.New("x is not 2")
	for name, change := range map[string]func(*Session) error{
		"set to the cached value":  func(s *Session) error { set("1")(s); return nil },
		"remove what seems absent": func(s *Session) error { s.Delete("y"); return nil },
		"replace by the cached content": func(s *Session) error {
			s.Replace(map[string]Value{"x": Bytes([]byte("1"))})
			return nil
		},
		"fail on the cached value": func(s *Session) error {
			if v, _ := s.Get("x"); string(v.Data) != "2" {
				return errPrecondition
			}
			s.Delete("y")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				id, missed := behind(t, n, func(s *Session) { set("2")(s); s.Set("y", Bytes([]byte("3"))) })
				got, err := n.all[1].Update(t.Context(), id, LoadOptions{}, Request{}, change)
				if err != nil || got.Version() <= missed.Version() {
					t.Errorf("Update() = %v, want a version after %d", err, missed.Version())
				}
			})
		})
	}
}

func TestCommitStaleNoOpFailsAfterDelete(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "1"}).ID()
		late := n.load(1, id)
		n.cut.Store(true)
		if _, err := n.all[0].Delete(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		late.Set("x", Bytes([]byte("1")))
		if err := n.all[1].Commit(t.Context(), late, Request{}); !errors.Is(err, rules.ErrGone) {
			t.Errorf("error %v, want ErrGone", err)
		}
	})
}

func TestCommitPreconditionIgnoresStaleEntry(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id, current := behind(t, n, set("2"))
		load, commit := LoadOptions{Level: record.Local}, Request{IfMatch: current.Version()}
		updated, err := n.all[1].Update(t.Context(), id, load, commit, func(s *Session) error {
			s.Set("y", Bytes([]byte("3")))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		n.expectContent(updated, map[string]string{"x": "2", "y": "3"})
	})
}

// saveVersionOnly saves on node 1 like a client whose snapshot has the version of read.
func saveVersionOnly(t *testing.T, n *nodes, read *Session) error {
	req := Request{Snapshot: &rules.Snapshot{Position: rules.Position{Version: read.Version()}, VersionOnly: true}}
	_, err := n.all[1].Update(t.Context(), read.ID(), LoadOptions{Level: record.Local}, req, func(s *Session) error {
		s.Set("y", Bytes([]byte("3")))
		return nil
	})
	return err
}

func TestCachedRevisionProvesOlderSnapshotOutdated(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		read := n.create(1, map[string]string{"x": "1"})
		other := n.load(1, read.ID())
		set("2")(other)
		if err := n.all[1].Commit(t.Context(), other, Request{}); err != nil {
			t.Fatal(err)
		}
		n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		if err := saveVersionOnly(t, n, read); !errors.Is(err, rules.ErrOutdated) {
			t.Errorf("save = %v, want ErrOutdated without a store read", err)
		}
	})
}

func TestStaleEntryDoesNotOutdateNewerSnapshot(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		_, current := behind(t, n, set("2"))
		if err := saveVersionOnly(t, n, current); err != nil {
			t.Errorf("save = %v, want nil", err)
		}
	})
}

func TestCommitStrictDetectsNoOpConflict(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		id, current := behind(t, n, set("2"))
		late, err := n.all[1].Load(t.Context(), id, LoadOptions{Level: record.Local})
		if err != nil {
			t.Fatal(err)
		}
		late.Set("x", Bytes([]byte("1")))
		var conflict *rules.ConflictError
		if err := n.all[1].Commit(t.Context(), late, Request{}); !errors.As(err, &conflict) ||
			conflict.Current != current.Version() {
			t.Errorf("error %v, want a conflict at version %d", err, current.Version())
		}
	})
}

// lateFirst makes the first write ambiguous, and delays it until the second write arrives.
func lateFirst(n *nodes, second error) {
	var calls atomic.Int64
	var late func() error
	n.store.Inject(fake.Put, func(op *fake.Op) error {
		switch calls.Add(1) {
		case 1:
			late = op.Apply
			return store.ErrAmbiguous
		case 2:
			if err := late(); err != nil {
				return err
			}
			if second != nil {
				return second
			}
		}
		return op.Apply()
	})
}

func TestCommitLateWriteAppliesOnce(t *testing.T) {
	for name, second := range map[string]error{
		"retry conflicts":            nil,
		"store unavailable on retry": store.ErrUnavailable,
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s := n.create(0, map[string]string{"n": "0"})
				lateFirst(n, second)
				got, err := n.all[0].Update(t.Context(), s.ID(), LoadOptions{}, Request{IfMatch: s.Version()},
					increment)
				if err != nil {
					t.Fatal(err)
				}
				n.expectContent(got, map[string]string{"n": "1"})
			})
		})
	}
}

// The write may have been applied, and even read by another request, before the session was deleted. The error must not
// claim that nothing was written.
func TestCommitOutcomeUnknownAfterDelete(t *testing.T) {
	for name, applied := range map[string]bool{"applied": true, "not applied": false} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s := n.create(0, map[string]string{"x": "0"})
				n.store.Inject(fake.Put, func(op *fake.Op) error {
					n.store.Inject(fake.Put, fake.Fail(store.ErrNoSpace)) // a tombstone would show the outcome
					if applied {
						if err := op.Apply(); err != nil {
							t.Error(err)
						}
					}
					if _, err := n.all[1].Delete(t.Context(), s.ID()); err != nil {
						t.Error(err)
					}
					return store.ErrAmbiguous
				})
				s.Set("x", Bytes([]byte("1")))
				if err := n.all[0].Commit(t.Context(), s, Request{}); !errors.Is(err, ErrOutcomeUnknown) ||
					errors.Is(err, rules.ErrGone) {
					t.Errorf("error %v, want ErrOutcomeUnknown and not ErrGone", err)
				}
				n.expectGone(1, s.ID())
			})
		})
	}
}

// A write is ambiguous, and another request modifies the session before it is resolved. The writer must get its own
// version back; with the newer one, its next conditional save would revert the other change.
func TestCommitOvertakenReturnsOwnVersion(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		var calls atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if calls.Add(1) != 1 {
				return op.Apply()
			}
			if err := op.Apply(); err != nil {
				return err
			}
			other := n.load(1, s.ID())
			other.Set("x", Bytes([]byte("theirs")))
			if err := n.all[1].Commit(t.Context(), other, Request{}); err != nil {
				return err
			}
			return store.ErrAmbiguous
		})
		s.Set("x", Bytes([]byte("mine")))
		if err := n.all[0].Commit(t.Context(), s, Request{}); err != nil {
			t.Fatal(err)
		}
		n.expectContent(s, map[string]string{"x": "mine"})

		current := n.load(1, s.ID())
		s.Set("y", Bytes([]byte("1")))
		var conflict *rules.ConflictError
		if err := n.all[0].Commit(t.Context(), s, Request{IfMatch: s.Version()}); !errors.As(err, &conflict) ||
			conflict.Current != current.Version() {
			t.Errorf("conditional Commit() = %v, want a conflict at version %d", err, current.Version())
		}
		if err := n.all[0].Commit(t.Context(), s, Request{}); !errors.As(err, &conflict) || conflict.Attribute != "x" {
			t.Errorf("second Commit() = %v, want a conflict on x, which has changed since the first", err)
		}
		n.expectContent(n.load(0, s.ID()), map[string]string{"x": "theirs"})
	})
}

func TestCreateLateWriteSucceeds(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		lateFirst(n, nil)
		s := n.create(0, map[string]string{"x": "1"})
		n.expectContent(n.load(1, s.ID()), map[string]string{"x": "1"})
	})
}

func TestCommitKeepsLastAccessMonotonic(t *testing.T) {
	onVirtualTime(t, func(o *Options) {
		if o.Records.Node == "n2" { // n2's clock is 30 s behind
			o.Records.Now = func() time.Time { return time.Now().Add(-30 * time.Second) }
			o.Records.Clock = proto.NewClock(o.Records.Now)
		}
	}, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		passive := LoadOptions{Passive: true}
		got, err := n.all[1].Update(t.Context(), s.ID(), passive, Request{}, func(s *Session) error {
			s.Set("x", Bytes([]byte("1")))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if got.LastAccess().Before(s.LastAccess()) {
			t.Errorf("the last access went back from %s to %s", s.LastAccess(), got.LastAccess())
		}
	})
}

func TestDeleteIfMatch(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first := n.create(0, map[string]string{"x": "0"})
		old := first.Version()
		set("1")(first)
		if err := n.all[0].Commit(t.Context(), first, Request{}); err != nil {
			t.Fatal(err)
		}
		var conflict *rules.ConflictError
		opts := rules.DeleteOptions{IfMatch: old}
		if _, err := n.all[1].DeleteWith(t.Context(), first.ID(), opts); !errors.As(err, &conflict) ||
			conflict.Current != first.Version() {
			t.Errorf("deleting with an old version: error %v, want a conflict at the current one", err)
		}
		_, err := n.all[1].DeleteWith(t.Context(), first.ID(), rules.DeleteOptions{IfMatch: first.Version()})
		if err != nil {
			t.Errorf("DeleteWith() with the current version = %v, want nil", err)
		}
		_, err = n.all[1].DeleteWith(t.Context(), first.ID(), rules.DeleteOptions{IfMatch: first.Version()})
		if !errors.Is(err, rules.ErrNotFound) {
			t.Errorf("deleting again: error %v, want ErrNotFound", err)
		}
	})
}

func TestCommitPublishesAfterCancellation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "1"})
		blocked := make(chan struct{})
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			<-blocked
			return op.Apply()
		})
		ctx, leave := context.WithCancel(t.Context())
		saved := make(chan error, 1)
		go func() {
			mine := n.load(0, s.ID())
			set("2")(mine)
			saved <- n.all[0].Commit(ctx, mine, Request{})
		}()
		synctest.Wait()
		leave()
		synctest.Wait()
		n.expectContent(n.load(1, s.ID()), map[string]string{"x": "1"}) // not applied yet
		close(blocked)
		if err := <-saved; err != nil {
			t.Errorf("Commit() after cancellation = %v, want nil", err)
		}
		for node := range n.all {
			n.expectContent(n.load(node, s.ID()), map[string]string{"x": "2"})
		}
	})
}

func TestDeleteRetriesLostReplies(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first, second := n.create(0, nil), n.create(0, nil)
		n.load(1, first.ID())
		n.loseDeletes(3, nil)
		if _, err := n.all[0].Delete(t.Context(), first.ID()); err != nil {
			t.Errorf("Delete() = %v, want nil", err)
		}
		n.loseDeletes(1, nil)
		opts := rules.DeleteOptions{IfMatch: second.Version()}
		if _, err := n.all[0].DeleteWith(t.Context(), second.ID(), opts); err != nil {
			t.Errorf("DeleteWith() = %v, want nil", err)
		}
		for node := range n.all {
			n.expectGone(node, first.ID())
			n.expectGone(node, second.ID())
		}
	})
}

// The first attempt is ambiguous and the retry fails outright. The error must report an unknown outcome.
func TestDeleteReportsUnknownOutcome(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		first, second, third := n.create(0, nil), n.create(0, nil), n.create(0, nil)
		down := fake.Fail(store.ErrUnavailable)
		n.loseDeletes(1, down)
		n.store.Inject(fake.Get, down)
		if _, err := n.all[0].Delete(t.Context(), first.ID()); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("Delete() = %v, want ErrOutcomeUnknown", err)
		}
		n.loseDeletes(1, down)
		n.store.Inject(fake.Get, nil)
		opts := rules.DeleteOptions{IfMatch: second.Version()}
		if _, err := n.all[0].DeleteWith(t.Context(), second.ID(), opts); err != nil {
			t.Errorf("DeleteWith() = %v, want nil since the record is gone", err)
		}
		if _, err := n.all[0].Delete(t.Context(), third.ID()); errors.Is(err, ErrOutcomeUnknown) ||
			!errors.Is(err, store.ErrUnavailable) {
			t.Errorf("delete that never reached the store: error %v, want ErrUnavailable", err)
		}
	})
}

func TestExpiryWithLostReplyIsNotFound(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Second }, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		time.Sleep(2 * time.Second)
		n.loseDeletes(2, nil)
		n.expectGone(1, s.ID())
	})
}
