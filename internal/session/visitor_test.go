package session

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// visit sends a request through the middleware to a handler. An empty cookie is not sent.
func visit(m *Manager, cookie string, handler http.HandlerFunc) *http.Response {
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	if cookie != "" {
		request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	}
	answer := httptest.NewRecorder()
	m.Middleware(MiddlewareOptions{})(handler).ServeHTTP(answer, request)
	return answer.Result()
}

func begin(draft Draft) http.HandlerFunc {
	return func(_ http.ResponseWriter, r *http.Request) { _, _ = From(r).start(draft) }
}

func TestMiddlewareDoesNotStoreEmptySession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for range 10 {
			if set := visit(n.all[0], "", begin(Draft{})).Cookies(); len(set) != 0 {
				t.Errorf("cookies %v", set)
			}
		}
		if writes := n.store.Succeeded(fake.Put); writes != 0 {
			t.Errorf("%d writes", writes)
		}
		replaced := n.create(0, map[string]string{"x": "0"})
		if set := visit(n.all[0], replaced.Token().Cookie(), begin(Draft{})).Cookies(); len(set) != 1 || set[0].MaxAge >= 0 {
			t.Errorf("the cookie of a session that an empty one has replaced: %v", set)
		}
		n.expectGone(1, replaced.ID())
	})
}

// A robot ignores cookies, so each of its requests begins a new session. These sessions must expire soon, so that they do not
// fill the store.
func TestFirstIdleTimeout(t *testing.T) {
	content := Draft{Attributes: map[string]Value{"x": Bytes([]byte("0"))}}
	user := content
	user.User = "ann"
	look := func(_ http.ResponseWriter, r *http.Request) { From(r).use() }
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
			if writes = n.store.Succeeded(fake.Put) - writes; writes > 2 { // the change, and the access if it is written before the change
				n.t.Errorf("the first change after the visitor came back took %d writes, want at most 2", writes)
			}
		}, true},
		"logged in": {begin(user), none, true},
		"logged in without a name": {func(w http.ResponseWriter, r *http.Request) {
			begin(content)(w, r)
			_ = From(r).rotate(Login{})
		}, none, true},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				set := visit(n.all[0], "", test.first).Cookies()
				if len(set) != 1 {
					t.Fatalf("cookies %v", set)
				}
				token, _ := ParseToken(set[0].Value)
				time.Sleep(9 * time.Minute)
				test.then(n, set[0].Value)
				time.Sleep(20 * time.Minute)
				_, err := n.all[2].Load(t.Context(), token.Secret.ID(), LoadOptions{Passive: true})
				if test.remain && err != nil || !test.remain && !errors.Is(err, ErrNotFound) {
					t.Errorf("after 29 minutes: %v", err)
				}
			})
		})
	}
}

func TestMiddlewareCacheHeaders(t *testing.T) {
	look := func(r *http.Request) { From(r).use() }
	change := setX("1")
	for name, test := range map[string]struct {
		do            func(*http.Request)
		said          http.Header
		control, vary string
	}{
		"a page for all":                         {func(*http.Request) {}, http.Header{}, "", ""},
		"one that looked at the session":         {look, http.Header{}, "private", "Cookie"},
		"one that says so itself":                {look, http.Header{"Cache-Control": {"public, max-age=60"}, "Vary": {"accept, cookie"}}, "public, max-age=60", "accept, cookie"},
		"one that sets the cookie":               {change, http.Header{}, "private", "Cookie"},
		"one that sets it and wants to be kept":  {change, http.Header{"Cache-Control": {`Public, s-maxage=9`, `max-age=60, no-cache="A, B"`}}, "private, max-age=60, no-cache", "Cookie"},
		"one that wants to be kept by a CDN":     {change, http.Header{"Cdn-Cache-Control": {"max-age=60"}, "Surrogate-Control": {"max-age=60"}}, "private", "Cookie"},
		"one that sets a cookie of its own":      {func(*http.Request) {}, http.Header{"Set-Cookie": {"a=b"}, "Cache-Control": {"public"}}, "private", ""},
		"one that is not to be stored by anyone": {change, http.Header{"Cache-Control": {"no-store"}, "Vary": {"*"}}, "private, no-store", "*"},
	} {
		for _, status := range []int{http.StatusOK, http.StatusNotModified} {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				answer := visit(n.all[0], n.create(0, nil).Token().Cookie(), func(w http.ResponseWriter, r *http.Request) {
					for field, values := range test.said {
						w.Header()[field] = append([]string(nil), values...)
					}
					test.do(r)
					w.WriteHeader(status)
				})
				control, vary := answer.Header.Get("Cache-Control"), answer.Header.Get("Vary")
				if control != test.control || vary != test.vary || len(answer.Header["Cdn-Cache-Control"])+len(answer.Header["Surrogate-Control"]) != 0 {
					t.Errorf("%s, %d: %v", name, status, answer.Header)
				}
			})
		}
	}
}

// A shared cache must not keep the error page, because this page is about the session of one visitor.
func TestMiddlewareErrorPageIsPrivate(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxBytes = 1 << 10 }, func(t *testing.T, n *nodes) {
		answer := visit(n.all[0], "", begin(Draft{Attributes: map[string]Value{"x": Bytes(make([]byte, 2000))}}))
		if answer.StatusCode != http.StatusRequestEntityTooLarge || answer.Header.Get("Cache-Control") != "private" || answer.Header.Get("Vary") != "Cookie" {
			t.Errorf("status %d, %v", answer.StatusCode, answer.Header)
		}
	})
}

// The version in a cookie may be forged. A forged version must not cost a read of the store for each request.
func TestMiddlewareRepairsForgedVersion(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		token := n.create(0, map[string]string{"x": "0"}).Token()
		forged := token
		time.Sleep(time.Second)
		begun, reads := time.Now(), n.store.Calls(fake.Get)
		for i := range 10 {
			forged.Version = token.Version + proto.Version(i+1)<<20
			set := visit(n.all[0], forged.Cookie(), func(http.ResponseWriter, *http.Request) {}).Cookies()
			if len(set) != 1 || set[0].Value != token.Cookie() {
				t.Errorf("cookies %v, want %s", set, token.Cookie())
			}
		}
		if reads, seconds := n.store.Calls(fake.Get)-reads, int64(time.Since(begun)/time.Second); reads > seconds+1 {
			t.Errorf("%d reads of the store in %d seconds", reads, seconds)
		}
	})
}

func TestMiddlewareReplacesCorruptSession(t *testing.T) {
	for name, opts := range map[string]MiddlewareOptions{"shared": {}, "exclusive": {Locking: Exclusive}} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				damaged := n.create(0, map[string]string{"x": "0"})
				if _, err := n.store.Store.Put(t.Context(), n.all[0].key(damaged.ID()), []byte("junk"), store.PutOptions{TTL: time.Hour}); err != nil {
					t.Fatal(err)
				}
				request := httptest.NewRequest(http.MethodGet, "/", nil)
				request.AddCookie(&http.Cookie{Name: "klatch", Value: damaged.Token().Cookie()})
				answer := httptest.NewRecorder()
				n.all[1].Middleware(opts)(begin(Draft{Attributes: map[string]Value{"x": Bytes([]byte("1"))}})).ServeHTTP(answer, request)
				if got := answer.Result(); got.StatusCode != http.StatusOK || len(got.Cookies()) != 1 || got.Cookies()[0].MaxAge < 0 {
					t.Errorf("status %d, cookies %v", got.StatusCode, got.Cookies())
				}
				if _, err := n.all[1].Load(t.Context(), damaged.ID(), LoadOptions{}); !errors.Is(err, ErrCorrupt) {
					t.Errorf("the damaged session: %v", err)
				}
			})
		})
	}
}
