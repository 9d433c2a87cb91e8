package sessiondb

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// losePut makes write number which (1-based, from now) ambiguous, and holds it back until arrive is called.
func (n *nodes) losePut(which int64) (arrive func()) {
	var calls atomic.Int64
	var late func() error
	n.store.Inject(fake.Put, func(op *fake.Op) error {
		if calls.Add(1) == which {
			late = op.Apply
			return store.ErrAmbiguous
		}
		return op.Apply()
	})
	return func() { _ = late() } // the store may reject the delayed write
}

func TestCreateLateWriteDoesNotResurrect(t *testing.T) {
	for name, save := range map[string]func(*testing.T, *Manager, *Session) error{
		"of a new session": func(t *testing.T, m *Manager, s *Session) error {
			return m.Commit(t.Context(), s, CommitOptions{})
		},
		"at a login": func(t *testing.T, m *Manager, s *Session) error {
			_, err := m.Rotate(t.Context(), s, Login{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				s, err := n.all[0].Start(Draft{})
				if name == "at a login" {
					s = n.create(0, nil)
				}
				if err != nil {
					t.Fatal(err)
				}
				arrive := n.losePut(1)
				if err := save(t, n.all[0], s); err != nil {
					t.Fatal(err)
				}
				n.load(1, s.ID())
				if _, err := n.all[1].Delete(t.Context(), s.ID()); err != nil {
					t.Fatal(err)
				}
				arrive()
				n.expectGone(2, s.ID())
			})
		})
	}
}

func TestCreateWithGivenSecretIsNotRetried(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		secret := Secret("a token of another package")
		id := secret.ID()
		arrive := n.losePut(1)
		if _, err := n.all[0].Create(t.Context(), Draft{Secret: secret}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("error %v, want ErrOutcomeUnknown", err)
		}
		n.expectGone(1, id)
		arrive()
		n.load(1, id)
	})
}

// The abandoned ID must be removed from the user's list, or it would count toward the limit.
func TestCreateRetryIsIndexedOnce(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions, o.OverLimit = 1, Refuse }, func(t *testing.T, n *nodes) {
		n.losePut(2) // write 1 is the user's list, write 2 the session
		s := n.login(0, "anna", "phone")
		if got := n.devices(1, "anna"); len(got) != 1 || got[0] != s.ID() || n.listed("anna") != 1 {
			t.Errorf("%d sessions are listed, and %v are alive, want only %s", n.listed("anna"), got, s.ID())
		}
	})
}

// The first attempt unlists the oldest session to make room. When the second attempt fails, that session must be
// relisted.
func TestCreateFailureEvictsNoSession(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		first := n.login(0, "ann", "phone")
		var sessions, lists atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			switch {
			case op.Key.Kind == proto.KindSession && sessions.Add(1) == 1:
				return store.ErrAmbiguous
			case op.Key.Kind == proto.KindUser && lists.Add(1) == 2: // for the second attempt
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		if _, err := n.all[0].Create(t.Context(), Draft{User: "ann"}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("error %v, want ErrUnavailable", err)
		}
		synctest.Wait()
		if got := n.devices(1, "ann"); !slices.Equal(got, []string{first.ID()}) || n.listed("ann") != 1 {
			t.Errorf("%d sessions are listed, and %d are alive, want only the first", n.listed("ann"), len(got))
		}
	})
}
