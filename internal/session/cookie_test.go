package session

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestCookieSecureAuto(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	set := begin(Draft{Attributes: map[string]Value{"x": Bytes(nil)}})
	for name, test := range map[string]struct {
		opts      MiddlewareOptions
		tls       bool
		forwarded string
		from      string
		want      bool
		warned    int
	}{
		"by TLS":                           {tls: true, want: true},
		"by a proxy that ends TLS":         {forwarded: "https", from: "10.0.0.1:1", want: true},
		"by two proxies":                   {forwarded: "HTTPS , http", from: "10.0.0.1:1", want: true},
		"by plain HTTP before a proxy":     {forwarded: "http, https", from: "10.0.0.1:1", warned: 1},
		"by plain HTTP":                    {from: "10.0.0.1:1", warned: 1},
		"by plain HTTP on this machine":    {from: "[::1]:1"},
		"always":                           {opts: MiddlewareOptions{Secure: SecureAlways}, from: "10.0.0.1:1", want: true},
		"never":                            {opts: MiddlewareOptions{Secure: SecureNever}, tls: true},
		"where browsers ask for it":        {opts: MiddlewareOptions{CookieName: "__Host-id"}, from: "10.0.0.1:1", want: true},
		"where browsers ask for it, too":   {opts: MiddlewareOptions{SameSite: http.SameSiteNoneMode}, from: "10.0.0.1:1", want: true},
		"where browsers ask for it, again": {opts: MiddlewareOptions{CookieName: "__secure-id"}, from: "10.0.0.1:1", want: true},
	} {
		warned := 0
		test.opts.OnPlainHTTP = func(*http.Request) { warned++ }
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		request.RemoteAddr = test.from
		request.Header.Set("X-Forwarded-Proto", test.forwarded)
		if test.tls {
			request.TLS = &tls.ConnectionState{}
		}
		answer := httptest.NewRecorder()
		n.all[0].Middleware(test.opts)(set).ServeHTTP(answer, request)
		if cookies := answer.Result().Cookies(); len(cookies) != 1 || cookies[0].Secure != test.want || warned != test.warned {
			t.Errorf("%s: cookies %v, %d warnings", name, cookies, warned)
		}
	}
}

func TestCheckCookieRejectsInvalid(t *testing.T) {
	for name, test := range map[string]struct {
		opts MiddlewareOptions
		good bool
	}{
		"the default":                  {MiddlewareOptions{}, true},
		"__Host-":                      {MiddlewareOptions{CookieName: "__Host-id"}, true},
		"__Host- with a path":          {MiddlewareOptions{CookieName: "__Host-id", Path: "/shop"}, false},
		"__Host- with a domain":        {MiddlewareOptions{CookieName: "__host-id", Domain: "shop.example"}, false},
		"__Host- without Secure":       {MiddlewareOptions{CookieName: "__Host-id", Secure: SecureNever}, false},
		"__Secure-":                    {MiddlewareOptions{CookieName: "__Secure-id", Path: "/shop", Domain: "shop.example"}, true},
		"__Secure- without Secure":     {MiddlewareOptions{CookieName: "__Secure-id", Secure: SecureNever}, false},
		"SameSite=None without Secure": {MiddlewareOptions{SameSite: http.SameSiteNoneMode, Secure: SecureNever}, false},
		"a name that is none":          {MiddlewareOptions{CookieName: "a b"}, false},
	} {
		if err := test.opts.CheckCookie(); (err == nil) != test.good || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The next answers must not turn the cookie into one that ends with the browser.
func TestRememberSetsPersistentCookie(t *testing.T) {
	const day = 24 * 60 * 60
	for name, tt := range map[string]struct {
		remember bool
		absolute time.Duration
		want     int // the days of Max-Age
	}{
		"not remembered":           {absolute: 30 * day * time.Second},
		"for the absolute timeout": {remember: true, absolute: 30 * day * time.Second, want: 30},
		"without an absolute one":  {remember: true, want: 400},
	} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			visit := func(cookie *http.Cookie, do func(*Current, *http.Request) error) *http.Cookie {
				request, answer := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
				if cookie != nil {
					request.AddCookie(&http.Cookie{Name: cookie.Name, Value: cookie.Value})
				}
				n.all[0].Middleware(MiddlewareOptions{})(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if err := do(From(r), r); err != nil {
						t.Error(err)
					}
				})).ServeHTTP(answer, request)
				cookies := answer.Result().Cookies()
				if len(cookies) != 1 {
					t.Fatalf("%s: cookies %v", name, cookies)
				}
				return cookies[0]
			}
			cookie := visit(nil, func(c *Current, _ *http.Request) error { return c.Set("cart", "book") })
			if cookie.MaxAge != 0 {
				t.Errorf("%s: Max-Age %d before the login", name, cookie.MaxAge)
			}
			login := visit(cookie, func(c *Current, r *http.Request) error {
				return errors.Join(c.SetTimeouts(Never, tt.absolute), c.Remember(tt.remember), c.Login(r.Context(), "ann"))
			})
			time.Sleep(time.Hour)
			later := visit(login, func(c *Current, _ *http.Request) error { return c.Set("x", 1) })
			// After an hour, an absolute timeout is an hour nearer.
			if login.MaxAge != tt.want*day || (later.MaxAge+3600)/day != tt.want {
				t.Errorf("%s: Max-Age %d and %d, want %d days", name, login.MaxAge, later.MaxAge, tt.want)
			}
			if forgotten := visit(later, func(c *Current, _ *http.Request) error { return errors.Join(c.Set("x", 2), c.Remember(false)) }); forgotten.MaxAge != 0 {
				t.Errorf("%s: Max-Age %d after Remember(false)", name, forgotten.MaxAge)
			}
		})
	}
}
