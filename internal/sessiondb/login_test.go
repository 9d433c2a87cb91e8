package sessiondb

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// roundTrips returns the number of sequential store operations that do waits for, when no cache entry may be served.
func (n *nodes) roundTrips(do func()) int {
	const delay = 5 * time.Millisecond
	time.Sleep(time.Second)
	for _, m := range n.all {
		m.Records.RaiseBarrier()
	}
	time.Sleep(time.Nanosecond)
	n.store.Inject(fake.Get|fake.Put|fake.Delete|fake.Transact, fake.Delay(delay))
	start := time.Now()
	do()
	return int(time.Since(start) / delay)
}

func TestLoadReadsSessionAndUserTogether(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.login(0, "ann", "").ID()
		for _, opts := range []LoadOptions{{}, {Level: Latest}} {
			var err error
			got := n.roundTrips(func() { _, err = n.all[0].Load(t.Context(), id, opts) })
			if err != nil || got != 1 {
				t.Errorf("Load() at level %s = %v after %d round trips, want nil after 1", opts.Level, err, got)
			}
		}

		// A revocation that neither reaches the node nor deletes the session.
		n.cut.Store(true)
		n.all[1].Sessions.Cleanups.Close()
		n.logoutUser(1, "ann")
		n.roundTrips(func() { n.expectGone(0, id) })
	})
}

func TestLoadFailsIfUserIsUnreadable(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.login(0, "ann", "").ID()
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindUser {
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		if _, err := n.all[0].Load(t.Context(), id, LoadOptions{Level: Latest}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Load() = %v, want ErrUnavailable", err)
		}
	})
}

// forEachLogin runs a test for each kind of session with which ann can log in on the first node.
func forEachLogin(t *testing.T, test func(t *testing.T, n *nodes, s *Session, login func() error)) {
	for _, kind := range []string{"unsaved", "anonymous", "locked", "logged in"} {
		t.Run(kind, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s, err := n.all[0].Start(Draft{})
				if err != nil {
					t.Fatal(err)
				}
				switch kind {
				case "anonymous":
					s = n.create(0, nil)
				case "locked":
					lease := n.acquire(0, n.create(0, nil).ID())
					defer n.release(lease)
					n.all[0].locks.Close() // a renewal would conflict with the login
					s = lease.Session
				case "logged in":
					s = n.login(0, "ann", "")
				}
				s.Add("logins", 1)
				test(t, n, s, func() error {
					_, err := n.all[0].Rotate(t.Context(), s, Login{User: "ann"})
					return err
				})
			})
		})
	}
}

func TestLoginTakesTwoRoundTrips(t *testing.T) {
	forEachLogin(t, func(t *testing.T, n *nodes, _ *Session, login func() error) {
		for range checkedPerLogin {
			n.login(1, "ann", "another device")
		}
		var err error
		if got := n.roundTrips(func() { err = login() }); err != nil || got != 2 {
			t.Errorf("login = %v after %d round trips, want nil after 2", err, got)
		}
	})
}

// Whatever happens to its transaction, a login is applied once, and a late duplicate cannot undo a logout.
func TestLoginSurvivesTransactionFaults(t *testing.T) {
	for name, fault := range map[string]fake.Fault{
		"lost request": fake.Fail(store.ErrAmbiguous),
		"lost reply":   fake.FailAfter(store.ErrAmbiguous),
		"conflict":     fake.Fail(store.ErrConflict),
	} {
		t.Run(name, func(t *testing.T) {
			forEachLogin(t, func(t *testing.T, n *nodes, s *Session, login func() error) {
				var first *fake.Op
				n.store.Inject(fake.Transact, func(op *fake.Op) error {
					n.store.Inject(fake.Transact, nil)
					first = op
					return fault(op)
				})
				if err := login(); err != nil {
					t.Fatal(err)
				}
				n.expectContent(n.load(1, s.ID()), map[string]string{"logins": "1"})
				if got := n.devices(1, "ann"); !slices.Equal(got, []string{s.ID()}) || n.listed("ann") != 1 {
					t.Errorf("got the devices %v of %d listed, want only %s", got, n.listed("ann"), s.ID())
				}
				if _, err := n.all[1].Delete(t.Context(), s.ID()); err != nil {
					t.Fatal(err)
				}
				if err := first.Apply(); !errors.Is(err, store.ErrConflict) {
					t.Errorf("late duplicate = %v, want ErrConflict", err)
				}
			})
		})
	}
}

func TestLoginDoesNotResurrectAfterLostReply(t *testing.T) {
	forEachLogin(t, func(t *testing.T, n *nodes, _ *Session, login func() error) {
		var deleted string
		n.store.Inject(fake.Transact, func(op *fake.Op) error {
			n.store.Inject(fake.Transact, nil)
			if err := op.Apply(); err != nil {
				t.Fatal(err)
			}
			deleted = n.devices(1, "ann")[0]
			if _, err := n.all[1].Delete(t.Context(), deleted); err != nil {
				t.Fatal(err)
			}
			return store.ErrAmbiguous
		})
		if err := login(); err != nil {
			t.Fatal(err)
		}
		n.expectGone(2, deleted)
	})
}

func TestLoginWithUnknownOutcomeIsFenced(t *testing.T) {
	forEachLogin(t, func(t *testing.T, n *nodes, _ *Session, login func() error) {
		var late *fake.Op
		n.store.Inject(fake.Transact, func(op *fake.Op) error {
			late = op
			return store.ErrAmbiguous
		})
		if err := login(); !errors.Is(err, ErrOutcomeUnknown) {
			t.Fatalf("login = %v, want ErrOutcomeUnknown", err)
		}
		synctest.Wait()
		if err := late.Apply(); !errors.Is(err, store.ErrConflict) {
			t.Errorf("late transaction = %v, want ErrConflict", err)
		}
	})
}

func TestStrictLoginConflictsOnlyWithWhatItHasSeen(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		stale := n.create(0, nil)
		n.succeed(nil, uses["save"](n, 1, n.load(1, stale.ID())))
		login := Login{User: "ann", Request: Request{Seen: rules.Digests{}, Change: Change(func(s *Session) error {
			s.Replace(nil)
			return nil
		})}}
		if _, err := n.all[0].Rotate(t.Context(), stale, login); !errors.Is(err, rules.ErrConflict) {
			t.Errorf("Rotate() with Seen = %v, want ErrConflict", err)
		}
		login.Seen = nil
		n.succeed(n.all[0].Rotate(t.Context(), stale, login))
	})
}
