package session

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

type (
	manager = sessiondb.Manager
	view    = sessiondb.Session
)

// misuses are ways to misuse a request. A handler runs them on several goroutines, before and after it returns.
var misuses = map[string]func(m *manager, w http.ResponseWriter, r *http.Request, s *view){
	"changes its session": func(_ *manager, _ http.ResponseWriter, _ *http.Request, s *view) {
		s.Set("x", sessiondb.Bytes([]byte("stray")))
		s.Delete("y")
		s.Replace(map[string]sessiondb.Value{"x": sessiondb.Bytes(nil)})
		_ = s.SetTimeouts(time.Hour, Never)
	},
	"reads its session": func(_ *manager, _ http.ResponseWriter, r *http.Request, s *view) {
		for range s.All() {
			s.Len()
		}
		_ = fmt.Sprint(s.Token(), s.Created(), s.LastAccess(), s.Idle(), s.Absolute(), s.User(), s)
	},
	"writes over what it has read and set": func(_ *manager, _ http.ResponseWriter, _ *http.Request, s *view) {
		mine := []byte("0")
		s.Set("x", sessiondb.Bytes(mine))
		mine[0]++
		for _, v := range s.All() {
			v.Data[0]++
		}
		if v, ok := s.Get("x"); ok {
			v.Data[0]++
		}
	},
	"begins and ends sessions": func(_ *manager, _ http.ResponseWriter, r *http.Request, _ *view) {
		c := From(r)
		_, _ = stateOf(c).start(sessiondb.Draft{})
		_ = stateOf(c).rotate(sessiondb.Login{User: "ann"})
		_ = c.Save(r.Context())
		_ = stateOf(c).beforeResponse(stateOf(c).end)
		_ = c.Save(r.Context())
	},
	"goes past the middleware": func(m *manager, _ http.ResponseWriter, _ *http.Request, s *view) {
		s.Set("z", sessiondb.Bytes([]byte("1")))
		_ = m.Commit(context.Background(), s, sessiondb.Request{Wait: -1})
		noWait := sessiondb.Request{Wait: -1}
		_, _ = m.Update(context.Background(), s.ID(), sessiondb.LoadOptions{}, noWait, func(other *view) error {
			go other.Set("x", sessiondb.Bytes(nil))
			go other.Len()
			other.Set("z", sessiondb.Bytes([]byte("2")))
			return nil
		})
	},
	"rotates and ends past the middleware": func(m *manager, _ http.ResponseWriter, _ *http.Request, s *view) {
		_, _ = m.Rotate(context.Background(), s, sessiondb.Login{})
		_, _ = m.DeleteWith(context.Background(), s.ID(), rules.DeleteOptions{Proof: s.Proof()})
	},
	"releases a lease again and again": func(m *manager, _ http.ResponseWriter, _ *http.Request, s *view) {
		lease, err := m.Acquire(context.Background(), s.ID(), locks.Options{Wait: -1})
		if err != nil {
			return
		}
		go lease.Session.Set("x", sessiondb.Bytes(nil))
		go func() { _ = lease.Release(context.Background()) }()
		_ = m.Commit(context.Background(), lease.Session, sessiondb.Request{Release: true})
		_ = lease.Release(context.Background())
	},
	"writes its response": func(_ *manager, w http.ResponseWriter, _ *http.Request, _ *view) {
		fmt.Fprint(w, "stray")
		w.WriteHeader(http.StatusEarlyHints)
		_ = http.NewResponseController(w).Flush()
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Minute))
	},
}

// A misbehaving handler may harm only its own request: the process must survive, and the next response on the
// connection must be intact.
func TestMiddlewareIsolatesMisbehavingHandler(t *testing.T) {
	for _, locking := range []rules.Locking{rules.Optimistic, rules.Exclusive} {
		for _, version := range []string{"HTTP/1.1", "HTTP/2.0"} {
			for name, do := range misuses {
				t.Run(fmt.Sprintf("%s %d/%s", version, locking, name), func(t *testing.T) {
					misbehave(t, locking, version, do)
				})
			}
		}
	}
}

func misbehave(
	t *testing.T, locking rules.Locking, version string,
	do func(*manager, http.ResponseWriter, *http.Request, *view),
) {
	n := newNodes(t, func(o *sessiondb.Options) { o.Locking = locking })
	defer n.close()
	m := n.all[0]
	returned := make(chan struct{})
	var strays sync.WaitGroup
	middleware := middleware(m, sessionhttp.Policy{OnLate: func(*http.Request) {}})
	handler := middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := stateOf(From(r)).use()
		if r.URL.Path == "/good" {
			fmt.Fprint(w, s.ID())
			return
		}
		for range 3 {
			strays.Go(func() {
				for range 5 {
					do(m, w, r, s)
				}
				<-returned
				do(m, w, r, s)
				w.Header().Set("Stray", "1")
				w.WriteHeader(http.StatusTeapot)
				fmt.Fprint(w, "stray")
				_ = http.NewResponseController(w).Flush()
				_ = http.NewResponseController(w).SetWriteDeadline(time.Now())
				if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
					conn.Close()
				}
			})
		}
		s.Set("x", sessiondb.Bytes([]byte("1")))
		fmt.Fprint(w, "resp")
	}))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/bad" {
			defer close(returned)
		}
		handler.ServeHTTP(w, r)
	}))
	server.EnableHTTP2 = version == "HTTP/2.0"
	server.StartTLS()
	defer server.Close()

	get := func(path string, s *view) string {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: s.Token().Cookie()})
		response, err := server.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil || response.Proto != version {
			t.Fatalf("got %s, %v; want %s", response.Proto, err, version)
		}
		return string(body)
	}
	get("/bad", n.create(0, map[string]string{"x": "0", "y": "0"}))
	other := n.create(0, nil)
	for range 10 {
		if body := get("/good", other); body != other.ID() {
			t.Errorf("another client got %q, want %q", body, other.ID())
		}
	}
	strays.Wait()
	if body := get("/good", other); body != other.ID() {
		t.Errorf("another client got %q, want %q", body, other.ID())
	}
}

// http.TimeoutHandler responds while the handler is still running. Changes that the handler makes afterwards must be
// reported and not saved.
func TestMiddlewareReportsChangesAfterTimeout(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var late atomic.Int32
		middleware := middleware(n.all[0], sessionhttp.Policy{OnLate: func(*http.Request) { late.Add(1) }})
		slow := middleware(http.TimeoutHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			current := From(r)
			s := stateOf(current).use()
			s.Set("x", sessiondb.Bytes([]byte("1")))
			time.Sleep(time.Second)
			for range 3 {
				s.Set("x", sessiondb.Bytes([]byte("late")))
			}
			if err := current.Save(r.Context()); Status(err) != http.StatusInternalServerError {
				t.Errorf("late Save() = %v, want an error with status 500", err)
			}
			if _, err := stateOf(current).start(sessiondb.Draft{}); err == nil {
				t.Error("late start() = nil, want an error")
			}
		}), 200*time.Millisecond, "slow"))
		before := n.create(0, map[string]string{"x": "0"})
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.AddCookie(&http.Cookie{Name: "klatch", Value: before.Token().Cookie()})
		resp := httptest.NewRecorder()
		slow.ServeHTTP(resp, request)
		if resp.Code != http.StatusServiceUnavailable || !strings.Contains(resp.Body.String(), "slow") ||
			late.Load() != 0 {
			t.Errorf("got status %d, body %q and %d OnLate calls; want 503, slow and 0", resp.Code, resp.Body,
				late.Load())
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if late.Load() != 1 {
			t.Errorf("OnLate was called %d times, want 1", late.Load())
		}
		n.expectContent(n.load(1, before.ID()), map[string]string{"x": "1"})
	})
}
