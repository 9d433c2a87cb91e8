package session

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

// A browser sends several requests at once, and one of them is the login. The others wait for the lock meanwhile. They see the
// session as it was before the login, and save their changes all the same.
func TestRotateKeepsChangesOfWaitingRequests(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			onVirtualTime(t, func(o *Options) { o.Locking, o.Sticky = Exclusive, sticky }, func(t *testing.T, n *nodes) {
				const others = 12
				old := n.create(0, map[string]string{"n": "0"})
				begun := make(chan struct{})
				var next string // the cookie of the login
				var running sync.WaitGroup
				running.Go(func() {
					answer := visit(n.all[0], old.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
						close(begun)
						time.Sleep(50 * time.Millisecond)
						if err := errors.Join(From(r).Set("private", "1"), From(r).Login(r.Context(), "ann")); err != nil {
							t.Error(err)
						}
					})
					next = answer.Cookies()[0].Value
				})
				<-begun
				for i := range others {
					running.Go(func() {
						answer := visit(n.all[i%3], old.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
							s := From(r)
							if s.User() != "" || s.Has("private") {
								t.Error("a request by the old id sees what the login has added")
							}
							err := errors.Join(s.Set("n", s.Int("n")+1), s.Save(r.Context()), s.Set(fmt.Sprint("after", i), 1))
							if err != nil || s.User() != "" || s.Has("private") {
								t.Errorf("error %v, or it sees what the login has added after its save", err)
							}
						})
						if answer.StatusCode != http.StatusOK || len(answer.Cookies()) > 0 {
							t.Errorf("status %d, cookies %v", answer.StatusCode, answer.Cookies())
						}
					})
				}
				running.Wait()
				visit(n.all[2], next, func(_ http.ResponseWriter, r *http.Request) {
					if s := From(r); s.Int("n") != others || s.User() != "ann" || len(s.Keys()) != others+2 {
						t.Errorf("after the login %q has n=%d and the values %v", s.User(), s.Int("n"), s.Keys())
					}
				})
			})
		})
	}
}

// The API gives a session a new id without its lock. So this may happen while one request has the lock and others wait.
func TestRotateLockedSessionContinues(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Locking = Exclusive }, func(t *testing.T, n *nodes) {
		const requests = 12
		s := n.create(0, map[string]string{"n": "0"})
		cookie := s.Token().Cookie()
		var running sync.WaitGroup
		for i := range requests {
			running.Go(func() {
				answer := visit(n.all[i%3], cookie, func(_ http.ResponseWriter, r *http.Request) {
					seen := From(r).Int("n")
					time.Sleep(10 * time.Millisecond)
					_ = From(r).Set("n", seen+1)
				})
				if answer.StatusCode != http.StatusOK {
					t.Errorf("status %d", answer.StatusCode)
				}
			})
		}
		time.Sleep(45 * time.Millisecond)
		n.rotate(1, s)
		running.Wait()
		if got := n.value(s.ID(), "n"); got != strconv.Itoa(requests) {
			t.Errorf("n=%s", got)
		}
	})
}

// The same for clients of the HTTP API, which do not know the new id.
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
				saved, err := m.Update(t.Context(), id, LoadOptions{}, CommitOptions{Lease: token, Release: true}, func(s *Session) error {
					s.Set("n", number(intOf(v)+1))
					return nil
				})
				if err != nil {
					t.Error(err)
				} else if saved.ID() != id || saved.User() != "" {
					t.Error("a client that knows the old id sees the session of the login")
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
			t.Errorf("n=%s", got)
		}
	})
}

// The login has changed the same value. The request that waited has not seen this change, so it must not overwrite it.
func TestRotateIsNotOverwrittenByWaiter(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Locking = Exclusive }, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"x": "0"})
		cookie := old.Token().Cookie()
		login := n.acquire(0, old.ID())
		var waiting sync.WaitGroup
		waiting.Go(func() {
			answer := visit(n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) { _ = From(r).Set("x", 2) })
			if answer.StatusCode != http.StatusConflict {
				t.Errorf("status %d, want 409", answer.StatusCode)
			}
		})
		time.Sleep(time.Second)
		login.Session().Set("x", Bytes([]byte("1")))
		n.rotate(0, login.Session())
		n.release(login)
		waiting.Wait()
		if got := n.value(login.Session().ID(), "x"); got != "1" {
			t.Errorf("x=%s", got)
		}
	})
}

// The answer to the first login is lost, so the browser sends the login again with the cookie that it has.
func TestLoginRetryAfterLostResponse(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"cart": "book"}).ID()
		first := n.load(0, old)
		first.Set("account", Bytes([]byte("of ann")))
		if _, err := n.all[0].Rotate(t.Context(), first, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		again := n.load(1, old)
		again.Set("x", Bytes([]byte("1")))
		if _, err := n.all[1].Rotate(t.Context(), again, Login{User: "bob"}); err != nil {
			t.Fatal(err)
		}
		if again.ID() == old || again.ID() == first.ID() || again.Token().Secret.ID() != again.ID() || again.User() != "bob" {
			t.Errorf("the second login got session %s of %q", again.ID(), again.User())
		}
		n.expectContent(n.load(2, again.ID()), map[string]string{"cart": "book", "x": "1"})
		n.expectContent(n.load(2, first.ID()), map[string]string{"cart": "book", "account": "of ann"})
		time.Sleep(rotateGrace)
		late := &Session{state: again.state}
		late.id, late.base, late.record = old, first.base, first.record // loaded before the first login, and too slow
		if _, err := n.all[1].Rotate(t.Context(), late, Login{User: "bob"}); !errors.Is(err, ErrGone) {
			t.Errorf("a login after the old id has ended: %v, want ErrGone", err)
		}
	})
}

// Each of the logins ends the session of the one before.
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
				return n.all[node].Middleware(MiddlewareOptions{})(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if err := From(r).Login(r.Context(), "ann"); err != nil {
						t.Error(err)
					}
				}))
			}
			var logins sync.WaitGroup
			for i := range 10 {
				logins.Go(func() {
					request, answer := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
					request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
					handler(i%len(n.all)).ServeHTTP(answer, request)
					cookies := answer.Result().Cookies()
					if answer.Code != http.StatusOK || len(cookies) != 1 {
						t.Errorf("status %d, cookies %v", answer.Code, cookies)
						return
					}
					token, _ := ParseToken(cookies[0].Value)
					got := n.load(0, token.Secret.ID())
					n.expectContent(got, map[string]string{"cart": "book"})
					if got.User() != "ann" {
						t.Errorf("the session belongs to %q", got.User())
					}
				})
			}
			logins.Wait()
			n.close()
		}
	})
}

// An attacker has planted the cookie of a session, and sends a request that runs while the victim logs in. The save of this request
// follows the session to its new id. The attacker must not get the new secret by a login or a rotation of his own.
func TestLoginPreventsSessionFixation(t *testing.T) {
	for _, login := range []Login{{}, {User: "mallory"}, {Unnamed: true}} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			planted := n.create(0, map[string]string{"x": "0"}).ID()
			attacker, victim := n.load(1, planted), n.load(0, planted)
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
				t.Errorf("rotating as %+v: %v", login, err)
			}
			if got := n.load(1, attacker.ID()); attacker.ID() != planted && fmt.Sprint(content(got)) != "map[x:0]" || got.User() != login.User {
				t.Errorf("rotating as %+v gave %v of %q", login, content(got), got.User())
			}
			if got := n.load(2, victim.ID()); got.User() != "ann" {
				t.Errorf("the victim's session belongs to %q", got.User())
			}
		})
	}
}
