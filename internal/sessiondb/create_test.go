package sessiondb

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// losePut makes write number which (1-based, from now) ambiguous, and holds it back until arrive is called.
func (n *nodes) losePut(which int64) (arrive func()) {
	var calls atomic.Int64
	var late func() error
	n.store.Inject(fake.Put|fake.Transact, func(op *fake.Op) error {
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
			return m.Commit(t.Context(), s, Request{})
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

func TestSuppliedSecretMakesRetriesIdempotent(t *testing.T) {
	for _, kind := range []string{"create", "login", "rotation"} {
		onlyOne := func(o *Options) { o.MaxSessions, o.OverLimit = 1, rules.Refuse }
		onVirtualTime(t, onlyOne, func(t *testing.T, n *nodes) {
			secret, cookie := newSecret(), n.create(0, nil).Token()
			send := func(m *Manager, request string) error {
				if kind == "create" {
					draft := Draft{Secret: secret, Request: request, User: "ann"}
					draft.Attributes = map[string]Value{"n": JSON([]byte("1"))}
					_, err := m.Create(t.Context(), draft)
					return err
				}
				s, err := m.Open(t.Context(), cookie, LoadOptions{})
				if err != nil {
					return err
				}
				s.Add("n", 1)
				login := Login{Secret: secret, Request: Request{ID: request}}
				if kind == "login" {
					login.User = "ann"
				}
				_, err = m.Rotate(t.Context(), s, login)
				return err
			}
			arrive := n.losePut(1)
			for i := range 6 { // within the grace period, and after the alias is gone
				if err := send(n.all[i%3], "first"); err != nil {
					t.Fatalf("%s, attempt %d: %v", kind, i+1, err)
				}
				time.Sleep(time.Duration(i) * 9 * time.Second)
			}
			if err := send(n.all[1], "another"); !errors.Is(err, rules.ErrExists) {
				t.Errorf("another %s with the secret = %v, want ErrExists", kind, err)
			}
			n.expectContent(n.load(1, secret.ID()), map[string]string{"n": "1"})
			if _, err := n.all[1].Delete(t.Context(), secret.ID()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(retryWindow / 2)
			arrive()
			if err := send(n.all[2], "first"); !errors.Is(err, rules.ErrExists) {
				t.Errorf("%s retried after a logout = %v, want ErrExists", kind, err)
			}
			n.expectGone(0, secret.ID())
		})
	}
}

func TestCreateRetryIsIndexedOnce(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions, o.OverLimit = 1, rules.Refuse }, func(t *testing.T, n *nodes) {
		n.losePut(1)
		s := n.login(0, "anna", "phone")
		if got := n.devices(1, "anna"); len(got) != 1 || got[0] != s.ID() || n.listed("anna") != 1 {
			t.Errorf("%d sessions are listed, and %v are alive, want only %s", n.listed("anna"), got, s.ID())
		}
	})
}

func TestCreateFailureEvictsNoSession(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		first := n.login(0, "ann", "phone")
		n.store.Inject(fake.Transact, fake.Fail(store.ErrUnavailable))
		if _, err := n.all[0].Create(t.Context(), Draft{User: "ann"}); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("error %v, want ErrUnavailable", err)
		}
		synctest.Wait()
		if got := n.devices(1, "ann"); !slices.Equal(got, []string{first.ID()}) || n.listed("ann") != 1 {
			t.Errorf("%d sessions are listed, and %d are alive, want only the first", n.listed("ann"), len(got))
		}
	})
}
