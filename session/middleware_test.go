package session

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

// site is an HTTP server that runs a handler behind one node's middleware.
type site struct {
	*httptest.Server
	nodes *nodes
	late  int
}

func serveSite(t *testing.T, handler http.HandlerFunc) *site {
	t.Helper()
	n := newNodes(t, nil)
	s := &site{nodes: n}
	s.Server = httptest.NewServer(middleware(n.all[0], sessionhttp.Policy{
		OnLate: func(*http.Request) { s.late++ },
	})(handler))
	t.Cleanup(func() {
		s.Server.CloseClientConnections()
		s.Server.Close()
		n.close()
	})
	return s
}

func (s *site) get(t *testing.T, cookie string) (response *http.Response, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	if cookie != "" {
		request.Header.Set("Cookie", "klatch="+cookie)
	}
	response, err = s.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response, string(text)
}

func (s *site) session(t *testing.T) *sessiondb.Session {
	t.Helper()
	return s.nodes.create(0, map[string]string{"x": "0"})
}

func readSession(_ http.ResponseWriter, r *http.Request) { From(r).User() }

func setX(value string) func(r *http.Request) {
	return func(r *http.Request) { stateOf(From(r)).use().Set("x", sessiondb.Bytes([]byte(value))) }
}

func TestMiddlewareCookieFormat(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		values := map[string]sessiondb.Value{"x": sessiondb.Bytes(nil)}
		_, err := stateOf(From(r)).start(sessiondb.Draft{Attributes: values})
		if err != nil {
			t.Error(err)
		}
	})
	response, _ := s.get(t, "")
	cookies := response.Cookies()
	if len(cookies) != 1 {
		t.Fatalf("got cookies %v, want one", cookies)
	}
	token, ok := sessiondb.ParseToken(cookies[0].Value)
	if !ok || token.Route != "n1" || token.Version == 0 || strings.Count(cookies[0].Value, ".") != 1 {
		t.Errorf("cookie = %q, want secret~version.n1", cookies[0].Value)
	}
	if !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteLaxMode {
		t.Errorf("cookie = %+v, want HttpOnly and SameSite=Lax", cookies[0])
	}
	s.nodes.load(1, token.Secret.ID())
}

func TestMiddlewareSavesBeforeFirstByte(t *testing.T) {
	var s *site
	var id string
	s = serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		setX("1")(r)
		fmt.Fprint(w, "begun")
		s.nodes.expectContent(s.nodes.load(1, id), map[string]string{"x": "1"})
	})
	before := s.session(t)
	id = before.ID()
	response, body := s.get(t, before.Token().Cookie())
	if body != "begun" || len(response.Cookies()) != 1 {
		t.Errorf("got body %q and cookies %v, want begun and one cookie", body, response.Cookies())
	}
}

func TestMiddlewareSkipsUnchangedSession(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) { setX("0")(r) })
	token := s.session(t).Token()
	puts := s.nodes.store.Succeeded(fake.Put)
	response, _ := s.get(t, token.Cookie())
	if s.nodes.store.Succeeded(fake.Put) != puts || len(response.Cookies()) != 0 {
		t.Errorf("got headers %v and %d writes, want no cookie and no write", response.Header,
			s.nodes.store.Succeeded(fake.Put)-puts)
	}
}

func TestMiddlewareFailedSaveSendsOnlyErrorPage(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		setX("1")(r)
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("ETag", `"handler"`)
		w.WriteHeader(http.StatusCreated)
		if _, err := fmt.Fprint(w, "the handler's response"); err == nil {
			t.Error("Write() after a failed save = nil, want an error")
		}
		if err := http.NewResponseController(w).Flush(); err == nil {
			t.Error("Flush() after a failed save = nil, want an error")
		}
	})
	token := s.session(t).Token()
	s.nodes.store.Inject(fake.Put, fake.Fail(store.ErrUnavailable))
	response, body := s.get(t, token.Cookie())
	if response.StatusCode != http.StatusServiceUnavailable || response.Header.Get("Retry-After") == "" {
		t.Errorf("got status %d and headers %v, want 503 with Retry-After", response.StatusCode, response.Header)
	}
	if strings.Contains(body, "handler") || response.Header.Get("ETag") != "" || len(response.Cookies()) != 0 {
		t.Errorf("the handler's response leaked into the error page: %v %q", response.Header, body)
	}
}

func TestMiddlewareSavesStreamOnce(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		setX("1")(r)
		for range 3 {
			fmt.Fprint(w, "part ")
			if err := http.NewResponseController(w).Flush(); err != nil {
				t.Error(err)
			}
			setX("too late")(r)
		}
	})
	before := s.session(t)
	puts := s.nodes.store.Succeeded(fake.Put)
	if _, body := s.get(t, before.Token().Cookie()); body != "part part part " {
		t.Errorf("body = %q, want three parts", body)
	}
	if n := s.nodes.store.Succeeded(fake.Put) - puts; n != 1 {
		t.Errorf("got %d writes, want 1", n)
	}
	s.nodes.expectContent(s.nodes.load(0, before.ID()), map[string]string{"x": "1"})
	if s.late != 1 {
		t.Errorf("OnLate was called %d times, want 1", s.late)
	}
}

func TestMiddlewareDoesNotSaveOnEarlyHints(t *testing.T) {
	var s *site
	s = serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		puts := s.nodes.store.Succeeded(fake.Put)
		setX("1")(r)
		w.WriteHeader(http.StatusEarlyHints)
		if s.nodes.store.Succeeded(fake.Put) != puts {
			t.Error("a 1xx response saved the session")
		}
	})
	before := s.session(t)
	s.get(t, before.Token().Cookie())
	s.nodes.expectContent(s.nodes.load(0, before.ID()), map[string]string{"x": "1"})
}

func TestMiddlewareDoesNotSaveOnPanic(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	before := n.create(0, map[string]string{"x": "0"})
	wrap := middleware(n.all[0], sessionhttp.Policy{})
	handler := wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		setX("1")(r)
		panic(http.ErrAbortHandler)
	}))
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	request.AddCookie(&http.Cookie{Name: "klatch", Value: before.Token().Cookie()})
	func() {
		defer func() { _ = recover() }()
		handler.ServeHTTP(httptest.NewRecorder(), request)
	}()
	n.expectContent(n.load(1, before.ID()), map[string]string{"x": "0"})
}

func TestLogoutExpiresCookie(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		_ = stateOf(From(r)).beforeResponse(stateOf(From(r)).end)
	})
	before := s.session(t)
	response, _ := s.get(t, before.Token().Cookie())
	if cookies := response.Cookies(); len(cookies) != 1 || cookies[0].MaxAge >= 0 {
		t.Errorf("got cookies %v, want one expired cookie", cookies)
	}
	s.nodes.expectGone(1, before.ID())
}

// A browser sends several session cookies if the site set them for different paths, longest path first.
func TestLogoutDeletesSessionsOfAllCookies(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		if err := From(r).Logout(r.Context()); err != nil {
			t.Error(err)
		}
	})
	first, second, third := s.session(t), s.session(t), s.session(t)
	ended := s.session(t)
	if _, err := s.nodes.all[0].Delete(t.Context(), ended.ID()); err != nil {
		t.Fatal(err)
	}
	s.get(t, first.Token().Cookie()+"; klatch="+ended.Token().Cookie()+"; klatch="+second.Token().Cookie())
	s.nodes.expectGone(1, first.ID())
	s.nodes.expectGone(1, second.ID())
	s.nodes.load(1, third.ID())
}

func TestMiddlewarePrefersRotatedCookie(t *testing.T) {
	var user string
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) { user = From(r).User() })
	login := s.session(t)
	old := login.Token().Cookie()
	if _, err := s.nodes.all[0].Rotate(t.Context(), login, sessiondb.Login{User: "ann"}); err != nil {
		t.Fatal(err)
	}
	if s.get(t, old+"; klatch="+login.Token().Cookie()); user != "ann" {
		t.Errorf("User() = %q, want ann", user)
	}
	if s.get(t, old); user != "" {
		t.Errorf("User() with only the old cookie = %q, want none", user)
	}
}

// No cookie can be sent after the first byte, so nothing may be saved under a new secret.
func TestSaveFailsAfterFirstByte(t *testing.T) {
	for name, change := range map[string]func(*Current, *http.Request){
		"a login":        func(c *Current, r *http.Request) { _ = c.Login(r.Context(), "ann") },
		"a logout":       func(c *Current, r *http.Request) { _ = c.Logout(r.Context()) },
		"a value":        func(c *Current, _ *http.Request) { _ = c.Set("y", 1) },
		"an addition":    func(c *Current, _ *http.Request) { c.Add("y", 1) },
		"a longer limit": func(c *Current, _ *http.Request) { _ = c.SetTimeouts(Never, 0) },
	} {
		for _, visited := range []bool{true, false} {
			s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprint(w, "begun")
				if err := From(r).Save(r.Context()); err != nil {
					t.Errorf("Save() without changes = %v, want nil", err)
				}
				change(From(r), r)
				if err := From(r).Save(r.Context()); !errors.Is(err, ErrLate) {
					t.Errorf("%s, existing session = %t: Save() = %v, want ErrLate", name, visited, err)
				}
			})
			cookie := ""
			if visited {
				cookie = s.session(t).Token().Cookie()
			}
			puts := s.nodes.store.Succeeded(fake.Put | fake.Transact)
			if s.get(t, cookie); s.nodes.store.Succeeded(fake.Put|fake.Transact) != puts || s.late != 1 {
				t.Errorf("%s, existing session = %t: got %d writes and %d OnLate calls, want 0 and 1",
					name, visited, s.nodes.store.Succeeded(fake.Put|fake.Transact)-puts, s.late)
			}
		}
	}
}

func TestMiddlewareIgnoresDeadCookies(t *testing.T) {
	var has bool
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		has = stateOf(From(r)).use() != nil
	})
	live := s.session(t)
	ended := s.session(t)
	if _, err := s.nodes.all[0].Delete(t.Context(), ended.ID()); err != nil {
		t.Fatal(err)
	}
	for cookie, want := range map[string]bool{
		"":                          false,
		"garbage":                   false,
		ended.Token().Cookie():      false,
		string(live.Token().Secret): true,
		string(live.Token().Secret) + "~1.elsewhere":  true,
		string(live.Token().Secret) + "~999999999999": true,
	} {
		response, _ := s.get(t, cookie)
		if has != want || response.StatusCode != http.StatusOK {
			t.Errorf("cookie %q: has session = %t, status = %d; want %t, 200", cookie, has, response.StatusCode, want)
		}
	}
}

func TestFromWithoutMiddlewareStartsNoSession(t *testing.T) {
	current := FromContext(t.Context())
	_, err := stateOf(current).start(sessiondb.Draft{})
	if !errors.Is(err, ErrNoMiddleware) || stateOf(current).use() != nil {
		t.Errorf("start() = %v, want ErrNoMiddleware and no session", err)
	}
}

func TestMiddlewareBoundsForgedCookieReads(t *testing.T) {
	s := serveSite(t, readSession)
	gets := s.nodes.store.Calls(fake.Get) + 1 // the first request reads the tenant's epoch
	var cookies []string
	for i := range 100 {
		cookies = append(cookies, fmt.Sprintf("klatch=%027d", i))
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Cookie", strings.Join(cookies, "; "))
	response, err := s.Client().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	if n := s.nodes.store.Calls(fake.Get) - gets; n <= 0 || n > maxCookies {
		t.Errorf("%d reads of the store for 100 forged cookies, want 1 to %d", n, maxCookies)
	}
}

// A cache wrapped by the middleware reads the headers after they are sent, as does httputil.ReverseProxy after Hijack.
func TestMiddlewareExposesSentHeaders(t *testing.T) {
	records := memory.New(memory.Options{})
	defer records.Close()
	for field, use := range map[string]func(*Current){
		"Set-Cookie":    func(c *Current) { c.Add("visits", 1) },
		"Cache-Control": func(c *Current) { c.User() },
	} {
		sent := httptest.NewRecorder()
		middleware := middleware(benchManager(t, records), sessionhttp.Policy{})
		middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			use(From(r))
			w.WriteHeader(http.StatusOK)
			if seen := w.Header().Get(field); seen == "" || seen != sent.Header().Get(field) {
				t.Errorf("%s: the handler sees %v, the client %v", field, w.Header(), sent.Header())
			}
		})).ServeHTTP(sent, httptest.NewRequest(http.MethodGet, "/", nil))
	}
}

// middleware binds a middleware with the given options to m.
func middleware(db *sessiondb.Manager, opts sessionhttp.Policy) func(http.Handler) http.Handler {
	m := (*Manager)(sessionhttp.NewHandle(&sessionhttp.Binding{DB: db, Policy: sessionhttp.WithDefaults(opts)}))
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.Serve(w, r, next) })
	}
}

func always(*http.Request) bool { return true }
