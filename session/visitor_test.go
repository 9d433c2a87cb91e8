package session

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record/quota"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// visit sends a request to handler through the middleware, with the cookie if it is not empty.
func visit(m *sessiondb.Manager, cookie string, handler http.HandlerFunc) *http.Response {
	return visitWith(http.MethodGet, m, cookie, handler)
}

func visitWith(method string, m *sessiondb.Manager, cookie string, handler http.HandlerFunc) *http.Response {
	request := httptest.NewRequest(method, "/", nil)
	if cookie != "" {
		request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	}
	resp := httptest.NewRecorder()
	middleware(m, sessionhttp.Policy{})(handler).ServeHTTP(resp, request)
	return resp.Result()
}

func begin(draft sessiondb.Draft) http.HandlerFunc {
	return func(_ http.ResponseWriter, r *http.Request) { _, _ = stateOf(From(r)).start(draft) }
}

func TestMiddlewareDoesNotStoreEmptySession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for range 10 {
			if set := visit(n.all[0], "", begin(sessiondb.Draft{})).Cookies(); len(set) != 0 {
				t.Errorf("got cookies %v, want none", set)
			}
		}
		if writes := n.store.Succeeded(fake.Put); writes != 0 {
			t.Errorf("got %d writes, want 0", writes)
		}
		replaced := n.create(0, map[string]string{"x": "0"})
		if set := visit(n.all[0], replaced.Token().Cookie(), begin(sessiondb.Draft{})).Cookies(); len(set) != 1 ||
			set[0].MaxAge >= 0 {
			t.Errorf("after replacing the session with an empty one: got cookies %v, want it cleared", set)
		}
		n.expectGone(1, replaced.ID())
	})
}

// Bots ignore cookies, so each of their requests starts a new session. These must expire quickly to keep the store from
// filling up.
func TestFirstIdleTimeout(t *testing.T) {
	content := sessiondb.Draft{Attributes: map[string]sessiondb.Value{"x": sessiondb.Bytes([]byte("0"))}}
	user := content
	user.User = "ann"
	look := func(_ http.ResponseWriter, r *http.Request) { stateOf(From(r)).use() }
	none := func(*nodes, string) {}
	for name, test := range map[string]struct {
		first  http.HandlerFunc
		then   func(n *nodes, cookie string)
		remain bool
	}{
		"never came back": {begin(content), none, false},
		"never came back to a handler that saves twice": {func(w http.ResponseWriter, r *http.Request) {
			begin(content)(w, r)
			_ = From(r).Save(r.Context())
			setX("1")(r)
		}, none, false},
		"came back and read": {begin(content), func(n *nodes, cookie string) { visit(n.all[1], cookie, look) }, true},
		"came back and changed": {begin(content), func(n *nodes, cookie string) {
			writes := n.store.Succeeded(fake.Put)
			visit(n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) { setX("1")(r) })
			if writes = n.store.Succeeded(fake.Put) - writes; writes > 2 { // the change, possibly preceded by a touch
				n.t.Errorf("the first change after the visitor came back took %d writes, want at most 2", writes)
			}
		}, true},
		"logged in": {begin(user), none, true},
		"logged in without a name": {func(w http.ResponseWriter, r *http.Request) {
			begin(content)(w, r)
			_ = stateOf(From(r)).rotate(sessiondb.Login{})
		}, none, true},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *sessiondb.Options) { o.FirstIdle = 10 * time.Minute }
			onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
				set := visit(n.all[0], "", test.first).Cookies()
				if len(set) != 1 {
					t.Fatalf("got cookies %v, want one", set)
				}
				token, _ := sessiondb.ParseToken(set[0].Value)
				time.Sleep(9 * time.Minute)
				test.then(n, set[0].Value)
				time.Sleep(20 * time.Minute)
				_, err := n.all[2].Load(t.Context(), token.Secret.ID(), sessiondb.LoadOptions{Passive: true})
				if test.remain && err != nil || !test.remain && !errors.Is(err, ErrNotFound) {
					t.Errorf("Load() after 29 minutes = %v, want alive = %t", err, test.remain)
				}
			})
		})
	}
}

// A form with a CSRF token must stay valid for the whole idle timeout, up to a day.
func TestFirstVisitLastsForIdleTimeout(t *testing.T) {
	for idle, lasts := range map[time.Duration]time.Duration{
		0: 30 * time.Minute, 8 * time.Hour: 8 * time.Hour, Never: 24 * time.Hour,
	} {
		onVirtualTime(t, func(o *sessiondb.Options) { o.Idle = idle }, func(t *testing.T, n *nodes) {
			returning, crawler := n.flashed(), n.flashed()
			time.Sleep(lasts)
			n.load(1, idOf(returning))
			time.Sleep(lasts / idleTolerance)
			n.expectGone(1, idOf(crawler))
		})
	}
}

// The quota holds about 100 sessions, and a crawler starts 300 within an idle timeout.
func TestFirstVisitsOfCrawlerLeaveRoomForLogins(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.Idle = Never }, func(t *testing.T, n *nodes) {
		meter := quota.New(quota.Options{
			Store: n.store, Problems: health.New(zap.NewNop()),
		})
		defer meter.Close()
		meter.SetLimits(proto.DefaultTenant, proto.DefaultTenant, quota.Limits{Sessions: 120 << 10})
		n.engines[0].Quotas = meter
		for i := 0; i < 300 && !t.Failed(); i++ {
			n.request(0, "", func(s *Current) error { return s.Set("token", strings.Repeat("t", 1000)) })
			time.Sleep(time.Minute)
		}
		n.admin()
	})
}

func TestMiddlewareCacheHeaders(t *testing.T) {
	look := func(r *http.Request) { stateOf(From(r)).use() }
	change := setX("1")
	for name, test := range map[string]struct {
		do            func(*http.Request)
		said          http.Header
		control, vary string
	}{
		"session unused": {func(*http.Request) {}, http.Header{}, "", ""},
		"session read":   {look, http.Header{}, "private", "Cookie"},
		"explicit headers": {
			look, http.Header{"Cache-Control": {"public, max-age=60"}, "Vary": {"accept, cookie"}},
			"public, max-age=60", "accept, cookie",
		},
		"session cookie": {change, http.Header{}, "private", "Cookie"},
		"session cookie and public": {
			change, http.Header{"Cache-Control": {`Public, s-maxage=9`, `max-age=60, no-cache="A, B"`}},
			"private, max-age=60, no-cache", "Cookie",
		},
		"CDN headers": {
			change, http.Header{"Cdn-Cache-Control": {"max-age=60"}, "Surrogate-Control": {"max-age=60"}},
			"private", "Cookie",
		},
		"application cookie": {
			func(*http.Request) {}, http.Header{"Set-Cookie": {"a=b"}, "Cache-Control": {"public"}}, "private", "",
		},
		"no-store": {change, http.Header{"Cache-Control": {"no-store"}, "Vary": {"*"}}, "private, no-store", "*"},
	} {
		for _, status := range []int{http.StatusOK, http.StatusNotModified} {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				cookie := n.create(0, nil).Token().Cookie()
				resp := visit(n.all[0], cookie, func(w http.ResponseWriter, r *http.Request) {
					for field, values := range test.said {
						w.Header()[field] = append([]string(nil), values...)
					}
					test.do(r)
					w.WriteHeader(status)
				})
				control, vary := resp.Header.Get("Cache-Control"), resp.Header.Get("Vary")
				if control != test.control || vary != test.vary ||
					len(resp.Header["Cdn-Cache-Control"])+len(resp.Header["Surrogate-Control"]) != 0 {
					t.Errorf("%s, status %d: got %v, want Cache-Control %q, Vary %q and no CDN headers",
						name, status, resp.Header, test.control, test.vary)
				}
			})
		}
	}
}

// The error page concerns one visitor's session, so shared caches must not store it.
func TestMiddlewareErrorPageIsPrivate(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.MaxBytes = 1 << 10 }, func(t *testing.T, n *nodes) {
		resp := visit(n.all[0], "",
			begin(sessiondb.Draft{Attributes: map[string]sessiondb.Value{"x": sessiondb.Bytes(make([]byte, 2000))}}))
		if resp.StatusCode != http.StatusRequestEntityTooLarge || resp.Header.Get("Cache-Control") != "private" ||
			resp.Header.Get("Vary") != "Cookie" {
			t.Errorf("got status %d and headers %v, want a private 413 that varies on Cookie", resp.StatusCode,
				resp.Header)
		}
	})
}

// A forged version in a cookie costs what an unknown secret costs, and the response corrects it.
func TestMiddlewareRepairsForgedVersion(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		token := n.create(0, map[string]string{"x": "0"}).Token()
		forged := token
		time.Sleep(time.Second)
		begun, reads := time.Now(), n.store.Calls(fake.Get)
		for i := range 10 {
			forged.Version = token.Version + proto.Version(i+1)<<20
			set := visit(n.all[0], forged.Cookie(), readSession).Cookies()
			if len(set) != 1 || set[0].Value != token.Cookie() {
				t.Errorf("cookies %v, want %s", set, token.Cookie())
			}
		}
		if reads := n.store.Calls(fake.Get) - reads; reads > 10 || time.Since(begun) != 0 {
			t.Errorf("10 requests took %d store reads and %s, want one each and no delay", reads, time.Since(begun))
		}
	})
}

func TestMiddlewareReplacesCorruptSession(t *testing.T) {
	for name, opts := range map[string]sessionhttp.Policy{"shared": {}, "exclusive": {Exclusive: always}} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				corrupt := n.create(0, map[string]string{"x": "0"})
				_, err := n.store.Store.Put(t.Context(), sessionKey(corrupt.ID()), []byte("junk"),
					store.PutOptions{TTL: time.Hour})
				if err != nil {
					t.Fatal(err)
				}
				request := httptest.NewRequest(http.MethodGet, "/", nil)
				request.AddCookie(&http.Cookie{Name: "klatch", Value: corrupt.Token().Cookie()})
				resp := httptest.NewRecorder()
				draft := sessiondb.Draft{Attributes: map[string]sessiondb.Value{"x": sessiondb.Bytes([]byte("1"))}}
				middleware(n.all[1], opts)(begin(draft)).ServeHTTP(resp, request)
				if got := resp.Result(); got.StatusCode != http.StatusOK || len(got.Cookies()) != 1 ||
					got.Cookies()[0].MaxAge < 0 {
					t.Errorf("got status %d and cookies %v, want 200 and a new cookie", got.StatusCode, got.Cookies())
				}
				_, err = n.all[1].Load(t.Context(), corrupt.ID(), sessiondb.LoadOptions{})
				if !errors.Is(err, rules.ErrCorrupt) {
					t.Errorf("Load() of the corrupt session = %v, want ErrCorrupt", err)
				}
			})
		})
	}
}

func TestLogoutRetryInvalidatesOnAllNodes(t *testing.T) {
	s := serveSite(t, func(_ http.ResponseWriter, r *http.Request) {
		if err := From(r).Logout(r.Context()); err != nil {
			t.Error(err)
		}
	})
	for _, others := range []string{"", "; klatch=" + s.session(t).Token().Cookie()} {
		login := s.nodes.create(1, nil)
		// Simulate a first attempt that deleted the record but whose invalidation was lost.
		if err := s.nodes.store.Delete(t.Context(), sessionKey(login.ID()), store.Any); err != nil {
			t.Fatal(err)
		}
		s.get(t, login.Token().Cookie()+others)
		s.nodes.expectGone(1, login.ID())
	}
}

// Once a session's owner has stopped, the cookie must route to the node that adopted it.
func TestMiddlewareAdoptsSessionOfStoppedOwner(t *testing.T) {
	gone := false
	n := newNodes(t, func(o *sessiondb.Options) {
		o.Sticky = true
		o.Serving = func(node string) bool { return node != "n1" || !gone }
	})
	t.Cleanup(n.close)
	middleware := middleware(n.all[1], sessionhttp.Policy{})
	server := httptest.NewServer(middleware(http.HandlerFunc(readSession)))
	t.Cleanup(server.Close)
	owned := n.create(0, map[string]string{"x": "0"})
	read := func(cookie string) (set []*http.Cookie) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.Cookies()
	}
	if set := read(owned.Token().Cookie()); len(set) != 0 {
		t.Errorf("a misrouted request set cookies %v, want none", set)
	}
	gone = true
	set := read(owned.Token().Cookie())
	if len(set) != 1 {
		t.Fatalf("got cookies %v, want one", set)
	}
	want := sessiondb.Token{Secret: owned.Token().Secret, Version: owned.Version(), Route: "n2"}
	if token, _ := sessiondb.ParseToken(set[0].Value); token != want {
		t.Errorf("the cookie is %v, want %v", token, want)
	}
	writes := n.store.Succeeded(fake.Put)
	if set := read(set[0].Value); len(set) != 0 || n.store.Succeeded(fake.Put) != writes {
		t.Errorf("the next request set cookies %v and made %d writes, want none", set,
			n.store.Succeeded(fake.Put)-writes)
	}
}
