package sessiondb

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
)

// Saves that wait for the lock must survive a rotation, without learning the new ID.
func TestRotateKeepsChangesOfWaitingClients(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const clients = 12
		id := n.create(0, map[string]string{"n": "0"}).ID()
		login := n.acquire(0, id)
		var running sync.WaitGroup
		for i := range clients {
			running.Go(func() {
				saved, err := n.all[i%3].Update(t.Context(), id, LoadOptions{}, Request{}, func(s *Session) error {
					s.Add("n", 1)
					return nil
				})
				if err != nil {
					t.Error(err)
				} else if saved.ID() != id || saved.User() != "" {
					t.Error("a client with the old ID sees the post-login session")
				}
			})
		}
		time.Sleep(time.Second)
		if _, err := n.all[0].Rotate(t.Context(), login.Session, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		n.release(login)
		running.Wait()
		if got := n.value(login.Session.ID(), "n"); got != strconv.Itoa(clients) {
			t.Errorf("n = %s, want %d", got, clients)
		}
	})
}

// The response to a login is lost, so the browser retries with its old cookie.
func TestLoginRetryAfterLostResponse(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"cart": "book"}).ID()
		first, late := n.load(0, old), n.load(1, old)
		first.Set("account", Bytes([]byte("of ann")))
		if _, err := n.all[0].Rotate(t.Context(), first, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		again := n.loadLate(1, old)
		again.Add("x", 1)
		if _, err := n.all[1].Rotate(t.Context(), again, Login{User: "bob"}); err != nil {
			t.Fatal(err)
		}
		if again.ID() == old || again.ID() == first.ID() || again.Token().Secret.ID() != again.ID() ||
			again.User() != "bob" {
			t.Errorf("the second login got session %s of %q, want a new session of bob", again.ID(), again.User())
		}
		n.expectContent(again, map[string]string{"x": "1"})
		n.expectContent(n.load(2, again.ID()), map[string]string{"x": "1"})
		n.expectContent(n.load(2, first.ID()), map[string]string{"cart": "book", "account": "of ann"})
		time.Sleep(rotateGrace)
		// A slow request that loaded before the first login.
		if _, err := n.all[1].Rotate(t.Context(), late, Login{User: "bob"}); err != nil {
			t.Errorf("Rotate() after the grace period = %v, want nil", err)
		}
		n.expectContent(late, map[string]string{"cart": "book"})
	})
}

// The holder has lost the response to its login, so it knows only the old ID.
func TestClientReleasesLockAfterRepeatedLogin(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		holder := n.create(0, nil)
		old := holder.ID()
		token, _, err := m.AcquireForClient(t.Context(), old, locks.Options{})
		n.succeed(nil, err)
		n.succeed(m.Rotate(t.Context(), holder, Login{User: "ann", Request: Request{Lease: token}}))
		n.succeed(m.Rotate(t.Context(), n.loadLate(0, old), Login{User: "ann"}))
		if err := m.Locker().Release(t.Context(), old, token); err != nil {
			t.Errorf("Release() = %v, want nil", err)
		}
	})
}

// Each login evicts the session created by the previous one.
func TestLoginRetryWithSingleSessionLimit(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"cart": "book"}).ID()
		logins := []*Session{n.load(0, id), n.load(1, id), n.load(2, id), n.load(0, id)}
		for i, s := range logins {
			if _, err := n.all[i%3].Rotate(t.Context(), s, Login{User: "ann"}); err != nil {
				t.Fatalf("login %d: %v", i+1, err)
			}
			n.expectContent(n.load(0, s.ID()), map[string]string{"cart": "book"})
		}
	})
}

// An attacker fixates a session and has a request in flight while the victim logs in. That request's save follows the
// rotation, but the attacker must not obtain the new secret through a login or rotation of their own.
func TestLoginPreventsSessionFixation(t *testing.T) {
	for _, login := range []Login{{}, {User: "mallory"}, {Unnamed: true}} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			fixated := n.create(0, map[string]string{"x": "0"}).ID()
			attacker, victim := n.load(1, fixated), n.load(0, fixated)
			victim.Set("card", Bytes([]byte("4000")))
			if _, err := n.all[0].Rotate(t.Context(), victim, Login{User: "ann"}); err != nil {
				t.Fatal(err)
			}
			attacker.Set("x", Bytes([]byte("1")))
			if err := n.all[1].Commit(t.Context(), attacker, Request{}); err != nil {
				t.Fatal(err)
			}
			_, err := n.all[1].Rotate(t.Context(), attacker, login)
			if !login.Authenticates() && !errors.Is(err, rules.ErrGone) || login.Authenticates() && err != nil {
				t.Errorf("Rotate(%+v) = %v, want ErrGone without a login and nil with one", login, err)
			}
			if got := n.loadEarly(1, attacker); attacker.ID() != fixated && fmt.Sprint(content(got)) != "map[x:1]" ||
				got.User() != login.User {
				t.Errorf("Rotate(%+v) gave %v of %q, want only pre-login state", login, content(got), got.User())
			}
			if got := n.load(2, victim.ID()); got.User() != "ann" {
				t.Errorf("the victim's User() = %q, want ann", got.User())
			}
		})
	}
}

func TestProofCannotBeObtainedAfterLogin(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		old := s.ID()
		before := n.load(1, old).Proof()
		n.rotate(0, s)
		for proof, want := range map[string]error{
			before: nil, n.loadLate(1, old).Proof(): rules.ErrReplaced,
			s.Proof(): rules.ErrReplaced, "forged": rules.ErrReplaced,
		} {
			load := LoadOptions{Proof: proof}
			_, err := n.all[2].Update(t.Context(), old, load, Request{}, func(s *Session) error {
				s.Add("n", 1)
				return nil
			})
			if !errors.Is(err, want) {
				t.Errorf("Update() with the proof %q = %v, want %v", proof, err, want)
			}
		}
		n.expectContent(n.load(1, s.ID()), map[string]string{"n": "1"})
	})
}

func TestSetUserBindsOnlyFreshSecrets(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m, s := n.all[0], n.create(0, map[string]string{"x": "0"})
		old := s.ID()
		n.rotate(0, s)
		id := s.ID()
		if _, err := m.SetUser(t.Context(), n.load(0, id), Login{User: "ann"}); !errors.Is(err, rules.ErrNotFresh) {
			t.Errorf("SetUser() by another request = %v, want ErrNotFresh", err)
		}
		_, err := m.SetUser(t.Context(), s, Login{User: "ann"})
		slow := n.load(1, id)
		if err != nil || slow.User() != "ann" || len(n.devices(2, "ann")) != 1 || n.loadLate(2, old).User() != "" {
			t.Fatalf("SetUser() = %v with the user %q, want ann under the new ID only", err, slow.User())
		}

		_, err = m.SetUser(t.Context(), n.load(0, id), Login{Unbind: true})
		if err != nil || n.load(1, id).User() != "" || n.listed("ann") != 0 {
			t.Errorf("unbinding = %v with %d listed sessions, want no user", err, n.listed("ann"))
		}
		set("1")(slow)
		if err := n.all[1].Commit(t.Context(), slow, Request{}); !errors.Is(err, rules.ErrGone) {
			t.Errorf("Commit() across a logout = %v, want ErrGone", err)
		}
		n.expectGone(2, old)
		n.expectContent(n.load(2, id), map[string]string{"x": "0"})
	})
}
