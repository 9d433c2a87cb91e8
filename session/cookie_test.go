package session

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

func TestCookieSecureAuto(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	set := begin(sessiondb.Draft{Attributes: map[string]sessiondb.Value{"x": sessiondb.Bytes(nil)}})
	for name, test := range map[string]struct {
		opts      sessionhttp.Policy
		tls       bool
		forwarded string
		from      string
		want      bool
		warned    int
	}{
		"TLS":                    {tls: true, want: true},
		"TLS-terminating proxy":  {forwarded: "https", from: "10.0.0.1:1", want: true},
		"two proxies":            {forwarded: "HTTPS , http", from: "10.0.0.1:1", want: true},
		"plain HTTP to a proxy":  {forwarded: "http, https", from: "10.0.0.1:1", warned: 1},
		"plain HTTP":             {from: "10.0.0.1:1", warned: 1},
		"plain HTTP on loopback": {from: "[::1]:1"},
		"always": {opts: sessionhttp.Policy{Secure: sessionhttp.SecureAlways},
			from: "10.0.0.1:1", want: true},
		"never":          {opts: sessionhttp.Policy{Secure: sessionhttp.SecureNever}, tls: true},
		"__Host- prefix": {opts: sessionhttp.Policy{CookieName: "__Host-id"}, from: "10.0.0.1:1", want: true},
		"SameSite=None": {opts: sessionhttp.Policy{SameSite: http.SameSiteNoneMode}, from: "10.0.0.1:1",
			want: true},
		"__Secure- prefix": {opts: sessionhttp.Policy{CookieName: "__secure-id"}, from: "10.0.0.1:1", want: true},
	} {
		warned := 0
		test.opts.OnPlainHTTP = func(*http.Request) { warned++ }
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.RemoteAddr = test.from
		request.Header.Set("X-Forwarded-Proto", test.forwarded)
		if test.tls {
			request.TLS = &tls.ConnectionState{}
		}
		resp := httptest.NewRecorder()
		middleware(n.all[0], test.opts)(set).ServeHTTP(resp, request)
		if cookies := resp.Result().Cookies(); len(cookies) != 1 || cookies[0].Secure != test.want ||
			warned != test.warned {
			t.Errorf("%s: got cookies %v and %d warnings, want Secure = %t and %d",
				name, cookies, warned, test.want, test.warned)
		}
	}
}

func TestCheckCookieRejectsInvalid(t *testing.T) {
	for name, test := range map[string]struct {
		opts sessionhttp.Policy
		good bool
	}{
		"the default":            {sessionhttp.Policy{}, true},
		"__Host-":                {sessionhttp.Policy{CookieName: "__Host-id"}, true},
		"__Host- with a path":    {sessionhttp.Policy{CookieName: "__Host-id", Path: "/shop"}, false},
		"__Host- with a domain":  {sessionhttp.Policy{CookieName: "__host-id", Domain: "shop.example"}, false},
		"__Host- without Secure": {sessionhttp.Policy{CookieName: "__Host-id", Secure: sessionhttp.SecureNever}, false},
		"__Secure-": {sessionhttp.Policy{CookieName: "__Secure-id", Path: "/shop",
			Domain: "shop.example"}, true},
		"__Secure- without Secure": {sessionhttp.Policy{CookieName: "__Secure-id",
			Secure: sessionhttp.SecureNever}, false},
		"SameSite=None without Secure": {sessionhttp.Policy{SameSite: http.SameSiteNoneMode,
			Secure: sessionhttp.SecureNever},
			false},
		"invalid name": {sessionhttp.Policy{CookieName: "a b"}, false},
	} {
		if err := test.opts.CheckCookie(); (err == nil) != test.good || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: CheckCookie() = %v, want valid = %t", name, err, test.good)
		}
	}
}

// Later responses must keep the cookie persistent.
func TestRememberSetsPersistentCookie(t *testing.T) {
	const day = 24 * 60 * 60
	for name, tt := range map[string]struct {
		remember bool
		absolute time.Duration
		want     int // Max-Age in days
	}{
		"not remembered":           {absolute: 30 * day * time.Second},
		"for the absolute timeout": {remember: true, absolute: 30 * day * time.Second, want: 30},
		"without an absolute one":  {remember: true, want: 400},
	} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			visit := func(cookie *http.Cookie, do func(*Current, *http.Request) error) *http.Cookie {
				request, resp := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
				if cookie != nil {
					request.AddCookie(&http.Cookie{Name: cookie.Name, Value: cookie.Value})
				}
				wrap := middleware(n.all[0], sessionhttp.Policy{})
				wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if err := do(From(r), r); err != nil {
						t.Error(err)
					}
				})).ServeHTTP(resp, request)
				cookies := resp.Result().Cookies()
				if len(cookies) != 1 {
					t.Fatalf("%s: got cookies %v, want one", name, cookies)
				}
				return cookies[0]
			}
			cookie := visit(nil, func(c *Current, _ *http.Request) error { return c.Set("cart", "book") })
			if cookie.MaxAge != 0 {
				t.Errorf("%s: Max-Age before login = %d, want 0", name, cookie.MaxAge)
			}
			login := visit(cookie, func(c *Current, r *http.Request) error {
				return errors.Join(c.SetTimeouts(Never, tt.absolute), c.Remember(tt.remember),
					c.Login(r.Context(), "ann"))
			})
			time.Sleep(time.Hour)
			later := visit(login, func(c *Current, _ *http.Request) error { return c.Set("x", 1) })
			// An hour later, Max-Age is an hour shorter if there is an absolute timeout.
			if login.MaxAge != tt.want*day || (later.MaxAge+3600)/day != tt.want {
				t.Errorf("%s: Max-Age %d and %d, want %d days", name, login.MaxAge, later.MaxAge, tt.want)
			}
			forgotten := visit(later, func(c *Current, _ *http.Request) error {
				return errors.Join(c.Set("x", 2), c.Remember(false))
			})
			if forgotten.MaxAge != 0 {
				t.Errorf("%s: Max-Age after Remember(false) = %d, want 0", name, forgotten.MaxAge)
			}
		})
	}
}

func TestSessionIDGrantsNoAccess(t *testing.T) {
	s := serveSite(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, stateOf(From(r)).use() != nil)
	})
	made := s.session(t)
	for cookie, want := range map[string]string{
		made.Token().Cookie(): "true", made.ID(): "false", made.ID() + "~1.n1": "false",
	} {
		if _, got := s.get(t, cookie); got != want {
			t.Errorf("cookie %q: logged in %s, want %s", cookie, got, want)
		}
	}
}
