package sessiondb

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"
)

// HTTP API clients waiting for a lease must survive a rotation too, without learning the new ID.
func TestRotateKeepsChangesOfWaitingClients(t *testing.T) {
	onBothLogins(t, nil, func(t *testing.T, n *nodes) {
		const clients = 12
		id := n.create(0, map[string]string{"n": "0"}).ID()
		login := n.acquire(0, id)
		var running sync.WaitGroup
		for i := range clients {
			running.Go(func() {
				m := n.all[i%3]
				token, s, err := m.Locker().AcquireForClient(t.Context(), id, LeaseOptions{})
				if err != nil {
					t.Error(err)
					return
				}
				v, _ := s.Get("n")
				commit := CommitOptions{Lease: token, Release: true}
				saved, err := m.Update(t.Context(), id, LoadOptions{}, commit, func(s *Session) error {
					s.Set("n", JSON(fmt.Append(nil, intOf(v)+1)))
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
		if _, err := n.all[0].Rotate(t.Context(), login.Session(), Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		n.release(login)
		running.Wait()
		if got := n.value(login.Session().ID(), "n"); got != strconv.Itoa(clients) {
			t.Errorf("n = %s, want %d", got, clients)
		}
	})
}

// The response to a login is lost, so the browser retries with its old cookie.
func TestLoginRetryAfterLostResponse(t *testing.T) {
	onBothLogins(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"cart": "book"}).ID()
		first, late := n.load(0, old), n.load(1, old)
		first.Set("account", Bytes([]byte("of ann")))
		if _, err := n.all[0].Rotate(t.Context(), first, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		again := n.load(1, old)
		again.Add("x", 1)
		if _, err := n.all[1].Rotate(t.Context(), again, Login{User: "bob"}); err != nil {
			t.Fatal(err)
		}
		if again.ID() == old || again.ID() == first.ID() || again.Token().Secret.ID() != again.ID() ||
			again.User() != "bob" {
			t.Errorf("the second login got session %s of %q, want a new session of bob", again.ID(), again.User())
		}
		n.expectContent(again, map[string]string{"cart": "book", "x": "1"})
		n.expectContent(n.load(2, again.ID()), map[string]string{"cart": "book", "x": "1"})
		n.expectContent(n.load(2, first.ID()), map[string]string{"cart": "book", "account": "of ann"})
		time.Sleep(rotateGrace)
		// A slow request that loaded before the first login.
		if _, err := n.all[1].Rotate(t.Context(), late, Login{User: "bob"}); !errors.Is(err, ErrGone) {
			t.Errorf("Rotate() after the grace period = %v, want ErrGone", err)
		}
	})
}

// Each login evicts the session created by the previous one.
func TestLoginRetryWithSingleSessionLimit(t *testing.T) {
	onBothLogins(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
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
		onBothLogins(t, nil, func(t *testing.T, n *nodes) {
			fixated := n.create(0, map[string]string{"x": "0"}).ID()
			attacker, victim := n.load(1, fixated), n.load(0, fixated)
			victim.Set("card", Bytes([]byte("4000")))
			if _, err := n.all[0].Rotate(t.Context(), victim, Login{User: "ann"}); err != nil {
				t.Fatal(err)
			}
			attacker.Set("x", Bytes([]byte("1")))
			if err := n.all[1].Commit(t.Context(), attacker, CommitOptions{}); err != nil {
				t.Fatal(err)
			}
			_, err := n.all[1].Rotate(t.Context(), attacker, login)
			if login == (Login{}) && !errors.Is(err, ErrGone) || login != (Login{}) && err != nil {
				t.Errorf("Rotate(%+v) = %v, want ErrGone without a login and nil with one", login, err)
			}
			if got := n.load(1, attacker.ID()); attacker.ID() != fixated && fmt.Sprint(content(got)) != "map[x:0]" ||
				got.User() != login.User {
				t.Errorf("Rotate(%+v) gave %v of %q, want only pre-login state", login, content(got), got.User())
			}
			if got := n.load(2, victim.ID()); got.User() != "ann" {
				t.Errorf("the victim's User() = %q, want ann", got.User())
			}
		})
	}
}
