package scs_test

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	upstream "github.com/alexedwards/scs/v2"
	"go.uber.org/goleak"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/table"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/pair"
	"klatch/session"
	"klatch/session/scs"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) {
	gob.Register(map[string]int{})
	const cleanup = "github.com/alexedwards/scs/v2/memstore.(*MemStore).startCleanup"
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction(cleanup))
}

// defaults is created once and copied by the tests. upstream.New starts a goroutine that never exits, which synctest
// does not allow.
var defaults = upstream.New()

// application runs on two nodes. Each has its own SessionManager.
type application struct {
	managers [2]*upstream.SessionManager
	handler  http.Handler // the balancer in front of both nodes
}

func newApplication(
	nodes *pair.Nodes, configure func(*upstream.SessionManager), handle func(*upstream.SessionManager, *http.ServeMux),
) *application {
	a := &application{}
	var handlers []http.Handler
	for i, node := range nodes {
		sessions := new(upstream.SessionManager)
		*sessions = *defaults
		sessions.Store = scs.New(node, scs.Options{})
		if configure != nil {
			configure(sessions)
		}
		mux := http.NewServeMux()
		handle(sessions, mux)
		a.managers[i] = sessions
		handlers = append(handlers, sessions.LoadAndSave(mux))
	}
	a.handler = pair.Balance(handlers...)
	return a
}

// example registers the handlers from the scs README.
func example(sessions *upstream.SessionManager, mux *http.ServeMux) {
	mux.HandleFunc("/put", func(w http.ResponseWriter, r *http.Request) {
		sessions.Put(r.Context(), "message", "Hello from a session!")
	})
	mux.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, sessions.GetString(r.Context(), "message"))
	})
	mux.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
		n := sessions.GetInt(r.Context(), "n") + 1
		sessions.Put(r.Context(), "n", n)
		fmt.Fprint(w, n)
	})
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		if err := sessions.RenewToken(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		sessions.Put(r.Context(), "userID", 123)
	})
	mux.HandleFunc("/user", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, sessions.GetInt(r.Context(), "userID"))
	})
	mux.HandleFunc("/logout", func(w http.ResponseWriter, r *http.Request) {
		if err := sessions.Destroy(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}

func TestStoreSharesSessionsBetweenNodes(t *testing.T) {
	browser := pair.Browse(t, newApplication(pair.New(t, nil), nil, example).handler)
	browser.Expect("/get", "")
	browser.Expect("/put", "")
	for range 4 {
		browser.Expect("/get", "Hello from a session!")
	}
	for n := range 20 {
		browser.Expect("/count", fmt.Sprint(n+1))
	}
}

func TestStoreRenewTokenAndDestroy(t *testing.T) {
	app := newApplication(pair.New(t, nil), nil, example)
	browser := pair.Browse(t, app.handler)
	browser.Expect("/put", "")
	first := browser.Cookies()[0].Value
	browser.Expect("/login", "")
	second := browser.Cookies()[0].Value
	browser.Expect("/user", "123")
	browser.Expect("/get", "Hello from a session!")
	browser.Expect("/logout", "")
	if first == second {
		t.Errorf("token after login = %q, want a new one", second)
	}
	for node, sessions := range app.managers {
		for _, token := range []string{first, second} {
			if _, found, err := sessions.Store.Find(token); found || err != nil {
				t.Errorf("node %d: Find(old token) = %t, %v, want false, nil", node, found, err)
			}
		}
	}
	browser.Expect("/user", "0")
}

// All requests load the session before one of them saves it. As with other stores, the last one wins.
func TestCommitKeepsOneOfConcurrentRequests(t *testing.T) {
	const requests = 10
	var loaded sync.WaitGroup
	loaded.Add(requests)
	app := newApplication(pair.New(t, nil), nil, func(sessions *upstream.SessionManager, mux *http.ServeMux) {
		example(sessions, mux)
		mux.HandleFunc("/key/{name}", func(w http.ResponseWriter, r *http.Request) {
			loaded.Done()
			loaded.Wait()
			sessions.Put(r.Context(), r.PathValue("name"), map[string]int{"a": 1, "b": 2})
			sessions.Remove(r.Context(), "message")
		})
		mux.HandleFunc("/keys", func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, strings.Join(sessions.Keys(r.Context()), " "))
		})
	})
	browser := pair.Browse(t, app.handler)
	browser.Expect("/put", "")
	var running sync.WaitGroup
	want := make([]string, requests)
	for i := range requests {
		want[i] = fmt.Sprint("k", i)
		running.Go(func() { browser.Expect("/key/"+want[i], "") })
	}
	running.Wait()
	if _, got := browser.Get("/keys"); !slices.Contains(want, got) {
		t.Errorf("GET /keys = %q, want one of %q", got, want)
	}
}

func TestCommitDoesNotResurrectSession(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	failures := make(chan error, 1)
	app := newApplication(pair.New(t, nil), func(sessions *upstream.SessionManager) {
		sessions.ErrorFunc = func(_ http.ResponseWriter, _ *http.Request, err error) { failures <- err }
	}, func(sessions *upstream.SessionManager, mux *http.ServeMux) {
		example(sessions, mux)
		mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
			close(entered)
			<-leave
			sessions.Put(r.Context(), "message", "late")
		})
	})
	browser := pair.Browse(t, app.handler)
	browser.Expect("/put", "")
	token := browser.Cookies()[0].Value
	var running sync.WaitGroup
	running.Go(func() { browser.Expect("/slow", "") })
	<-entered
	browser.Expect("/logout", "")
	close(leave)
	running.Wait()
	select {
	case err := <-failures:
		if !errors.Is(err, session.ErrGone) {
			t.Errorf("commit after logout = %v, want ErrGone", err)
		}
	default:
		t.Error("commit after logout succeeded, want ErrGone")
	}
	if _, found, _ := app.managers[0].Store.Find(token); found {
		t.Error("Find() after logout: found = true, want false")
	}
	if left := browser.Cookies(); len(left) != 0 {
		t.Errorf("cookies after logout = %v, want none", left)
	}
}

func TestFindKeepsSessionAliveDuringRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		app := newApplication(pair.New(t, nil), func(sessions *upstream.SessionManager) {
			sessions.IdleTimeout, sessions.ErrorFunc = time.Minute, scs.ErrorFunc
		}, func(sessions *upstream.SessionManager, mux *http.ServeMux) {
			example(sessions, mux)
			mux.HandleFunc("/order", func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(10 * time.Minute)
				sessions.Put(r.Context(), "message", "Ordered.")
			})
		})
		var cookies []*http.Cookie
		get := func(path string) *httptest.ResponseRecorder {
			ctx, end := context.WithCancel(t.Context()) // as http.Server does
			defer end()
			r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil), httptest.NewRecorder()
			for _, cookie := range cookies {
				r.AddCookie(cookie)
			}
			app.handler.ServeHTTP(w, r)
			return w
		}
		cookies = get("/put").Result().Cookies()
		if w := get("/order"); w.Code != http.StatusOK {
			t.Errorf("GET /order = %d %s, want 200", w.Code, w.Body)
		}
		if got := get("/get").Body.String(); got != "Ordered." {
			t.Errorf("GET /get = %q, want %q", got, "Ordered.")
		}
		time.Sleep(70 * time.Second)
		if got := get("/get").Body.String(); got != "" {
			t.Errorf("GET /get after the idle timeout = %q, want no value", got)
		}
	})
}

// If the session ends during a request, an action's lost change is reported, but a page or a read succeeds.
func TestErrorFuncFailsOnlyActionsWithChanges(t *testing.T) {
	for request, want := range map[string]int{
		"POST /put": http.StatusNotFound, "POST /get": http.StatusOK, "GET /put": http.StatusOK,
	} {
		method, path, _ := strings.Cut(request, " ")
		entered, leave := make(chan struct{}), make(chan struct{})
		app := newApplication(pair.New(t, nil), func(sessions *upstream.SessionManager) {
			sessions.IdleTimeout, sessions.ErrorFunc = time.Minute, scs.ErrorFunc
		}, func(sessions *upstream.SessionManager, mux *http.ServeMux) {
			example(sessions, mux)
			mux.HandleFunc("/begin", func(w http.ResponseWriter, r *http.Request) { sessions.Put(r.Context(), "n", 1) })
			mux.HandleFunc("/slow/", func(w http.ResponseWriter, r *http.Request) {
				close(entered)
				<-leave
				http.StripPrefix("/slow", mux).ServeHTTP(w, r)
			})
		})
		browser := pair.Browse(t, app.handler)
		browser.Expect("/begin", "")
		got := make(chan int)
		go func() {
			status, _ := browser.Do(method, "/slow"+path)
			got <- status
		}()
		<-entered
		browser.Expect("/logout", "")
		close(leave)
		if status := <-got; status != want {
			t.Errorf("%s during a logout: status %d, want %d", request, status, want)
		}
	}
}

func TestAllSupportsIterateAndDestroy(t *testing.T) {
	app := newApplication(pair.New(t, nil), nil, example)
	browsers := []*pair.Browser{pair.Browse(t, app.handler), pair.Browse(t, app.handler), pair.Browse(t, app.handler)}
	browsers[0].Expect("/put", "")
	browsers[1].Expect("/login", "")
	browsers[2].Expect("/login", "")
	ended := 0
	sessions := app.managers[0]
	if err := sessions.Iterate(t.Context(), func(ctx context.Context) error {
		if sessions.GetInt(ctx, "userID") != 123 {
			return nil
		}
		ended++
		return sessions.Destroy(ctx)
	}); err != nil {
		t.Fatal(err)
	}
	if ended != 2 {
		t.Errorf("Iterate() visited %d sessions of the user, want 2", ended)
	}
	browsers[0].Expect("/get", "Hello from a session!")
	browsers[1].Expect("/user", "0")
	browsers[2].Expect("/user", "0")
}

func TestStorePersistsNoCredentials(t *testing.T) {
	nodes := pair.New(t, nil)
	app := newApplication(nodes, nil, example)
	browser := pair.Browse(t, app.handler)
	browser.Expect("/login", "")
	token := browser.Cookies()[0].Value
	attributes := 0
	if err := browse.Of(nodes.Internal(0).Scope).List(t.Context(), func(entry *table.Entry) error {
		s := sessiondb.View(entry)
		for name, v := range s.All() {
			attributes++
			if strings.Contains(s.ID()+name+string(v.Data), token) {
				t.Errorf("stored attribute %q contains the token, want only its hash", name)
			}
		}
		return nil
	}); err != nil || attributes == 0 {
		t.Fatalf("listed %d attributes, %v; want at least one", attributes, err)
	}
	all, err := scs.New(nodes[0], scs.Options{}).All()
	if err != nil || len(all) != 1 {
		t.Fatalf("All() = %d sessions, %v, want 1, nil", len(all), err)
	}
	for name, content := range all {
		store := scs.New(nodes[1], scs.Options{})
		if _, found, err := store.Find(name); found || err != nil {
			t.Errorf("Find(%q) = %t, %v, want false, nil", name, found, err)
		}
		if err := store.Commit(name, content, time.Now().Add(time.Hour)); err != nil {
			t.Errorf("Commit(%q) = %v, want nil", name, err)
		}
	}
	browser.Expect("/user", "123")
}

func TestAllUnsupportedWithoutLister(t *testing.T) {
	inMemory := memory.New(memory.Options{})
	defer inMemory.Close()
	nodes := pair.New(t, struct{ store.Store }{inMemory})
	if _, err := scs.New(nodes[0], scs.Options{}).All(); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("All() = %v, want errors.ErrUnsupported", err)
	}
}

// visit sends a request without a network, because synctest cannot wait for one.
func visit(t *testing.T, handler http.Handler, path, token string) (body, newToken string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
	request.AddCookie(&http.Cookie{Name: "session", Value: token})
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, request)
	for _, cookie := range w.Result().Cookies() {
		token = cookie.Value
	}
	return w.Body.String(), token
}

func TestCommitIdleTimeoutTolerance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counting := fake.NewStore(memory.New(memory.Options{}))
		defer counting.Close()
		app := newApplication(pair.New(t, counting), func(sessions *upstream.SessionManager) {
			sessions.IdleTimeout, sessions.Lifetime = 10*time.Minute, time.Hour
		}, example)
		_, token := visit(t, app.handler, "/put", "")
		writes := counting.Calls(fake.Put)
		for range 49 { // 49 minutes
			time.Sleep(time.Minute / 2)
			visit(t, app.handler, "/get", token)
			time.Sleep(time.Minute / 2)
			visit(t, app.handler, "/get", token)
		}
		if writes = counting.Calls(fake.Put) - writes; writes > 40 {
			t.Errorf("got %d store writes for 98 read-only requests, want at most 40", writes)
		}
		time.Sleep(10*time.Minute - time.Second)
		if got, _ := visit(t, app.handler, "/get", token); got == "" {
			t.Error("GET /get just before the idle timeout returned no value, want the message")
		}
		time.Sleep(time.Second)
		if got, _ := visit(t, app.handler, "/get", token); got == "" {
			t.Error("GET /get just before the lifetime ends returned no value, want the message")
		}
		time.Sleep(time.Minute)
		if got, _ := visit(t, app.handler, "/get", token); got != "" {
			t.Errorf("GET /get after the lifetime = %q, want no value", got)
		}

		_, token = visit(t, app.handler, "/put", "")
		time.Sleep(11 * time.Minute)
		if got, _ := visit(t, app.handler, "/get", token); got != "" {
			t.Errorf("GET /get at 1.1 times the idle timeout = %q, want no value", got)
		}
	})
}

func TestStoreContract(t *testing.T) {
	nodes := pair.New(t, nil)
	first, second := scs.New(nodes[0], scs.Options{}), scs.New(nodes[1], scs.Options{})
	encode := func(values map[string]any) []byte {
		b, err := upstream.GobCodec{}.Encode(time.Now().Add(time.Hour), values)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	token := "token"
	expect := func(want any) {
		t.Helper()
		b, found, err := second.Find(token)
		if err != nil || found != (want != nil) {
			t.Fatalf("Find() = %t, %v, want %t, nil", found, err, want != nil)
		}
		if !found {
			return
		}
		_, values, err := upstream.GobCodec{}.Decode(b)
		if err != nil || len(values) != 1 || values["x"] != want {
			t.Errorf("Decode(Find()) = %v, %v, want only x=%v", values, err, want)
		}
	}
	commit := func(b []byte, expiry time.Time) {
		t.Helper()
		if err := first.Commit(token, b, expiry); err != nil {
			t.Fatal(err)
		}
	}
	soon := time.Now().Add(time.Minute)

	expect(nil)
	commit(encode(map[string]any{"x": 1, "y": 1}), soon)
	commit(encode(map[string]any{"x": 2}), soon) // without a request context, Commit overwrites
	expect(2)
	commit(encode(map[string]any{"x": 3}), time.Now())
	expect(nil)
	if err := first.Delete(token); err != nil {
		t.Errorf("Delete(missing) = %v, want nil", err)
	}
	if err := first.Commit(token, encode(nil), soon); !errors.Is(err, session.ErrGone) {
		t.Errorf("Commit(deleted) = %v, want ErrGone", err)
	}
	token = "another"
	commit(encode(map[string]any{"x": 4}), soon)
	expect(4)
	err := first.Commit(token, []byte("of another codec"), soon)
	if err == nil || !strings.Contains(err.Error(), "Options.Codec") {
		t.Errorf("Commit(other codec) = %v, want an error that mentions Options.Codec", err)
	}
	expect(4)
}
