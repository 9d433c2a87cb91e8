// Package klatchtest provides nodes and logged-in requests for the unit tests of programs that embed klatch.
//
//	node := klatchtest.Open(t)
//	r := klatchtest.Login(t, node, httptest.NewRequest("GET", "/cart", nil), "ann", map[string]any{"items": 2})
//	node.Middleware(handler).ServeHTTP(httptest.NewRecorder(), r)
package klatchtest

import (
	"cmp"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"klatch"
	"klatch/session"
)

// Open returns an empty node that is closed when the test ends. It keeps its data in memory, creates no files, opens no
// ports, and logs warnings and errors to t. Nodes are independent, so tests can run in parallel. In a
// [testing/synctest] bubble, a test can sleep through timeouts and TTLs.
//
// Open accepts at most one config. Its Store and Logger, if set, replace the defaults above. Without Cookie or
// Settings, cookies are never marked Secure.
func Open(t testing.TB, config ...klatch.Config) *klatch.Node {
	t.Helper()
	if len(config) > 1 {
		t.Fatalf("klatchtest.Open: got %d configs, want at most one", len(config))
	}
	var c klatch.Config
	if len(config) == 1 {
		c = config[0]
	}
	c.Application = cmp.Or(c.Application, "default")
	c.Store = cmp.Or(c.Store, "memory:")
	c.Logger = cmp.Or(c.Logger, slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})))
	// The requests of httptest come from a remote address without TLS, about which the node would warn.
	if c.Settings == nil && c.Cookie == (klatch.Cookie{}) {
		c.Cookie.Secure = klatch.SecureNever
	}
	node, err := klatch.Open(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Errorf("closing the klatch node: %v", err)
		}
	})
	return node
}

// Login creates a session for user with the given values, and returns a copy of r that carries its cookie in place of
// any earlier one. With an empty user, the session is anonymous. Pass the request to a handler that is wrapped in the
// node's middleware, or send it to a test server. To continue the session, copy its Cookie header to further requests.
func Login(t testing.TB, node *klatch.Node, r *http.Request, user string, values map[string]any) *http.Request {
	t.Helper()
	// Going through the middleware applies the tenant and the cookie settings of the host.
	login, response := httptest.NewRequest(http.MethodPost, "/klatchtest", nil), httptest.NewRecorder()
	login.Host = cmp.Or(r.Host, r.URL.Host, login.Host)
	login.RemoteAddr = "127.0.0.1:1"
	var err error
	node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		for key, value := range values {
			err = cmp.Or(err, s.Set(key, value))
		}
		if err == nil && user != "" {
			err = s.Login(r.Context(), user)
		}
	})).ServeHTTP(response, login)
	if err != nil {
		t.Fatalf("klatchtest.Login: %v", err)
	}
	if response.Code != http.StatusOK {
		t.Fatalf("klatchtest.Login: status %d: %s", response.Code, response.Body)
	}

	with := r.Clone(r.Context())
	for _, set := range response.Result().Cookies() {
		with.Header.Del("Cookie")
		for _, other := range r.Cookies() {
			if other.Name != set.Name {
				with.AddCookie(other)
			}
		}
		with.AddCookie(set)
	}
	return with
}
