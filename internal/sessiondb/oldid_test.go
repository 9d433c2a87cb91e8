package sessiondb

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// A browser sends several requests concurrently with a login, and they wait for the lock. They must see the pre-login
// state and still be able to save.
func TestRotateKeepsChangesOfWaitingRequests(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			onVirtualTime(t, func(o *Options) {
				o.Locking, o.Sticky = Exclusive, sticky
			}, func(t *testing.T, n *nodes) {
				const others = 12
				old := n.create(0, map[string]string{"n": "0"})
				begun := make(chan struct{})
				var next string // the cookie set by the login
				var running sync.WaitGroup
				running.Go(func() {
					resp := visit(n.all[0], old.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
						close(begun)
						time.Sleep(50 * time.Millisecond)
						err := errors.Join(From(r).Set("private", "1"), From(r).Login(r.Context(), "ann"))
						if err != nil {
							t.Error(err)
						}
					})
					next = resp.Cookies()[0].Value
				})
				<-begun
				for i := range others {
					running.Go(func() {
						resp := visit(n.all[i%3], old.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
							s := From(r)
							if s.User() != "" || s.Has("private") {
								t.Error("a request with the old ID sees post-login state")
							}
							err := errors.Join(s.Set("n", s.Int("n")+1), s.Save(r.Context()),
								s.Set(fmt.Sprint("after", i), 1))
							if err != nil || s.User() != "" || s.Has("private") {
								t.Errorf("err = %v, want nil and no post-login state after the save", err)
							}
						})
						if resp.StatusCode != http.StatusOK || len(resp.Cookies()) > 0 {
							t.Errorf("got status %d and cookies %v, want 200 and none", resp.StatusCode, resp.Cookies())
						}
					})
				}
				running.Wait()
				visit(n.all[2], next, func(_ http.ResponseWriter, r *http.Request) {
					if s := From(r); s.Int("n") != others || s.User() != "ann" || len(s.Keys()) != others+2 {
						t.Errorf("after the login: user %q, n = %d, keys %v; want ann and the changes of all requests",
							s.User(), s.Int("n"), s.Keys())
					}
				})
			})
		})
	}
}

// The API rotates a session without locking it, so a rotation can happen while one request holds the lock and others
// wait.
func TestRotateLockedSessionContinues(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Locking = Exclusive }, func(t *testing.T, n *nodes) {
		const requests = 12
		s := n.create(0, map[string]string{"n": "0"})
		cookie := s.Token().Cookie()
		var running sync.WaitGroup
		for i := range requests {
			running.Go(func() {
				resp := visit(n.all[i%3], cookie, func(_ http.ResponseWriter, r *http.Request) {
					seen := From(r).Int("n")
					time.Sleep(10 * time.Millisecond)
					_ = From(r).Set("n", seen+1)
				})
				if resp.StatusCode != http.StatusOK {
					t.Errorf("status = %d, want 200", resp.StatusCode)
				}
			})
		}
		time.Sleep(45 * time.Millisecond)
		n.rotate(1, s)
		running.Wait()
		if got := n.value(s.ID(), "n"); got != strconv.Itoa(requests) {
			t.Errorf("n = %s, want %d", got, requests)
		}
	})
}

// HTTP API clients waiting for a lease must survive a rotation too, without learning the new ID.
func TestRotateKeepsChangesOfWaitingClients(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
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

// The login modifies the same value as a waiting request. The waiter has not seen that change and must not overwrite
// it.
func TestRotateIsNotOverwrittenByWaiter(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Locking = Exclusive }, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"x": "0"})
		cookie := old.Token().Cookie()
		login := n.acquire(0, old.ID())
		var waiting sync.WaitGroup
		waiting.Go(func() {
			resp := visit(n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) { _ = From(r).Set("x", 2) })
			if resp.StatusCode != http.StatusConflict {
				t.Errorf("status %d, want 409", resp.StatusCode)
			}
		})
		time.Sleep(time.Second)
		login.Session().Set("x", Bytes([]byte("1")))
		n.rotate(0, login.Session())
		n.release(login)
		waiting.Wait()
		if got := n.value(login.Session().ID(), "x"); got != "1" {
			t.Errorf("x = %s, want 1", got)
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

func TestLoginConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, locking := range []Locking{Optimistic, Exclusive} {
			n := newNodes(t, func(o *Options) { o.Locking = locking })
			id := n.create(0, map[string]string{"cart": "book"}).ID()
			handler := func(node int) http.Handler {
				middleware := n.all[node].Middleware(MiddlewareOptions{})
				return middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if err := From(r).Login(r.Context(), "ann"); err != nil {
						t.Error(err)
					}
				}))
			}
			var logins sync.WaitGroup
			for i := range 10 {
				logins.Go(func() {
					request, resp := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
					request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
					handler(i%len(n.all)).ServeHTTP(resp, request)
					cookies := resp.Result().Cookies()
					if resp.Code != http.StatusOK || len(cookies) != 1 {
						t.Errorf("got status %d and cookies %v, want 200 and one cookie", resp.Code, cookies)
						return
					}
					token, _ := ParseToken(cookies[0].Value)
					got := n.load(0, token.Secret.ID())
					n.expectContent(got, map[string]string{"cart": "book"})
					if got.User() != "ann" {
						t.Errorf("User() = %q, want ann", got.User())
					}
				})
			}
			logins.Wait()
			n.close()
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
