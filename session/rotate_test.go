package session

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

func (n *nodes) rotate(node int, s *sessiondb.Session) {
	n.t.Helper()
	if _, err := n.all[node].Rotate(n.t.Context(), s, sessiondb.Login{}); err != nil {
		n.t.Fatal(err)
	}
}

// The login response sets a cookie with the new secret. A concurrent request must not overwrite it with the old one.
func TestRotateSetsCookieOnlyOnce(t *testing.T) {
	arrived, rotated := make(chan struct{}), make(chan struct{})
	n := newNodes(t, nil)
	t.Cleanup(n.close)
	middleware := middleware(n.all[0], sessionhttp.Policy{})
	server := httptest.NewServer(middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		current := From(r)
		stateOf(current).use().Set(r.URL.Path, sessiondb.Bytes([]byte("1")))
		if r.URL.Path == "/login" {
			_ = stateOf(current).rotate(sessiondb.Login{})
			return
		}
		close(arrived)
		<-rotated
	})))
	t.Cleanup(server.Close)
	old := n.create(0, nil)
	post := func(path string) []*http.Cookie {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: old.Token().Cookie()})
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Error(err)
			return nil
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("%s: status = %d, want 200", path, response.StatusCode)
		}
		return response.Cookies()
	}
	slow := make(chan []*http.Cookie)
	go func() { slow <- post("/slow") }()
	<-arrived
	cookies := post("/login")
	close(rotated)
	if late := <-slow; len(late) != 0 {
		t.Errorf("the slow response set cookies %v, want none", late)
	}
	if len(cookies) != 1 {
		t.Fatalf("the login set cookies %v, want one", cookies)
	}
	token, ok := sessiondb.ParseToken(cookies[0].Value)
	if !ok || token.Secret == old.Token().Secret {
		t.Fatalf("the login set cookies %v, want a new secret", cookies)
	}
	s, err := n.all[1].Load(t.Context(), token.Secret.ID(), sessiondb.LoadOptions{Level: record.Latest})
	if err != nil {
		t.Fatal(err)
	}
	n.expectContent(s, map[string]string{"/login": "1", "/slow": "1"})
}

func TestMiddlewareSetsNoCookieForRotatedID(t *testing.T) {
	n := newNodes(t, func(o *sessiondb.Options) { o.Sticky = true })
	defer n.close()
	s := n.create(0, nil)
	old := sessiondb.Token{Secret: s.Token().Secret, Version: s.Version(), Route: "n2"}
	n.rotate(0, s)
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	request.AddCookie(&http.Cookie{Name: "klatch", Value: old.Cookie()})
	resp := httptest.NewRecorder()
	middleware(n.all[0], sessionhttp.Policy{})(http.NotFoundHandler()).ServeHTTP(resp, request)
	if cookies := resp.Result().Cookies(); len(cookies) > 0 {
		t.Errorf("got cookies %v for the rotated ID, want none", cookies)
	}
}

func TestMiddlewareSetsNoCookieAfterConcurrentLogin(t *testing.T) {
	for name, test := range map[string]struct {
		again bool
		node  int // the node that handles the login
	}{
		"saved before the login":                    {},
		"saved before and after it":                 {again: true},
		"saved before the login on another node":    {node: 1},
		"saved before and after it on another node": {again: true, node: 1},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNodes(t, nil)
			defer n.close()
			s := n.create(0, nil)
			request := httptest.NewRequest(http.MethodGet, "/", nil)
			request.AddCookie(&http.Cookie{Name: "klatch", Value: s.Token().Cookie()})
			resp, want := httptest.NewRecorder(), "1"
			middleware(n.all[0], sessionhttp.Policy{})(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				current := From(r)
				stateOf(current).use().Set("x", sessiondb.Bytes([]byte("1")))
				if err := current.Save(r.Context()); err != nil {
					t.Error(err)
				}
				n.rotate(test.node, s) // another request logs in
				if test.again {
					want = "2"
					stateOf(current).use().Set("x", sessiondb.Bytes([]byte(want)))
				}
			})).ServeHTTP(resp, request)
			if cookies := resp.Result().Cookies(); len(cookies) > 0 {
				t.Errorf("got cookies %v with the old secret, want none", cookies)
			}
			n.expectContent(n.load(1, s.ID()), map[string]string{"x": want})
		})
	}
}

// A browser sends several requests concurrently with a login, and their saves wait for its lock. They must see the
// pre-login state and still succeed.
func TestRotateKeepsChangesOfWaitingRequests(t *testing.T) {
	for _, sticky := range []bool{false, true} {
		t.Run(fmt.Sprint("sticky ", sticky), func(t *testing.T) {
			onVirtualTime(t, func(o *sessiondb.Options) { o.Sticky = sticky }, func(t *testing.T, n *nodes) {
				const others = 12
				old := n.create(0, nil)
				begun := make(chan struct{})
				var next string // the cookie set by the login
				var running sync.WaitGroup
				running.Go(func() {
					resp := visit(n.all[0], old.Token().Cookie(), func(_ http.ResponseWriter, r *http.Request) {
						if err := From(r).Lock(r.Context()); err != nil {
							t.Error(err)
						}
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
							seesLogin := func() bool { // not through s, whose reads of these would be conflicts
								view := stateOf(s).use()
								return view.User() != "" || view.Attributes().Has("private")
							}
							if seesLogin() {
								t.Error("a request with the old ID sees post-login state")
							}
							err := errors.Join(s.Set(fmt.Sprint("waiter", i), 1), s.Save(r.Context()))
							if err != nil || seesLogin() {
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
					if s := From(r); s.User() != "ann" || len(s.Keys()) != others+1 {
						t.Errorf("after the login: user %q, keys %v; want ann and the changes of all requests",
							s.User(), s.Keys())
					}
				})
			})
		})
	}
}

// The API rotates a session without locking it, so a rotation can happen while one request holds the lock and others
// wait. Those that come after it are refused, and no acknowledged change is lost.
func TestRotateLockedSessionContinues(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.Locking = rules.Exclusive }, func(t *testing.T, n *nodes) {
		const requests = 12
		s := n.create(0, map[string]string{"n": "0"})
		cookie := s.Token().Cookie()
		var saved atomic.Int32
		var running sync.WaitGroup
		for i := range requests {
			running.Go(func() {
				want := http.StatusConflict
				resp := visitWith(http.MethodPost, n.all[i%3], cookie, func(_ http.ResponseWriter, r *http.Request) {
					if From(r).Has("n") {
						want = http.StatusOK
						saved.Add(1)
					}
					seen := From(r).Int("n")
					time.Sleep(10 * time.Millisecond)
					_ = From(r).Set("n", seen+1)
				})
				if resp.StatusCode != want {
					t.Errorf("status = %d, want %d", resp.StatusCode, want)
				}
			})
		}
		time.Sleep(45 * time.Millisecond)
		n.rotate(1, s)
		running.Wait()
		if got := n.value(s.ID(), "n"); got != strconv.Itoa(int(saved.Load())) {
			t.Errorf("n = %s, want %d", got, saved.Load())
		}
	})
}

// The login modifies the same value as a waiting request. The waiter has not seen that change and must not overwrite
// it.
func TestRotateIsNotOverwrittenByWaiter(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.Locking = rules.Exclusive }, func(t *testing.T, n *nodes) {
		old := n.create(0, map[string]string{"x": "0"})
		cookie := old.Token().Cookie()
		login := n.acquire(0, old.ID())
		var waiting sync.WaitGroup
		waiting.Go(func() {
			resp := visitWith(http.MethodPost, n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) {
				_ = From(r).Set("x", 2)
			})
			if resp.StatusCode != http.StatusConflict {
				t.Errorf("status %d, want 409", resp.StatusCode)
			}
		})
		time.Sleep(time.Second)
		login.Session.Set("x", sessiondb.Bytes([]byte("1")))
		n.rotate(0, login.Session)
		n.release(login)
		waiting.Wait()
		if got := n.value(login.Session.ID(), "x"); got != "1" {
			t.Errorf("x = %s, want 1", got)
		}
	})
}

func TestLoginConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, locking := range []rules.Locking{rules.Optimistic, rules.Exclusive} {
			n := newNodes(t, func(o *sessiondb.Options) { o.Locking = locking })
			id := n.create(0, map[string]string{"cart": "book"}).ID()
			handler := func(node int) http.Handler {
				middleware := middleware(n.all[node], sessionhttp.Policy{})
				return middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(time.Millisecond) // so that all requests begin before the first login
					if err := From(r).Login(r.Context(), "ann"); err != nil {
						t.Error(err)
					}
				}))
			}
			var logins sync.WaitGroup
			ids := make([]string, 10)
			for i := range 10 {
				logins.Go(func() {
					request, resp := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
					request.AddCookie(&http.Cookie{Name: "klatch", Value: n.cookie(id)})
					handler(i%len(n.all)).ServeHTTP(resp, request)
					cookies := resp.Result().Cookies()
					if resp.Code == http.StatusOK && len(cookies) == 0 { // a later login has already taken its place
						return
					}
					if resp.Code != http.StatusOK || len(cookies) != 1 {
						t.Errorf("got status %d and cookies %v, want 200 and one cookie", resp.Code, cookies)
						return
					}
					token, _ := sessiondb.ParseToken(cookies[0].Value)
					ids[i] = token.Secret.ID()
				})
			}
			logins.Wait()
			carts := map[string]bool{} // by the ID of the session, which several cookies can name
			for _, id := range ids {
				got, err := n.all[0].Load(t.Context(), id, sessiondb.LoadOptions{})
				if id == "" || errors.Is(err, ErrReplaced) { // a later login has taken its place
					continue
				}
				if err != nil || got.User() != "ann" {
					t.Fatalf("Load() = %v, want a session of ann", err)
				}
				if locking == rules.Exclusive && got.Len() == 0 { // it has queued behind the first login
					continue
				}
				n.expectContent(got, map[string]string{"cart": "book"})
				carts[got.ID()] = true
			}
			if len(carts) != 1 {
				t.Errorf("with locking %v, %d sessions have the cart, want 1", locking, len(carts))
			}
			n.close()
		}
	})
}
