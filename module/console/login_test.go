package console

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
)

// newLoginHandler returns a console without a cluster, and a token that it accepts.
func newLoginHandler(t *testing.T) (_ *console, _ http.Handler, token string) {
	t.Helper()
	token, line, _ := access.NewToken("ops", "admin")
	guard := access.NewGuard(zap.NewNop())
	tokens, err := access.ParseTokens([]byte(line))
	if err == nil {
		err = guard.SetTokens(tokens)
	}
	if err != nil {
		t.Fatal(err)
	}
	c := withoutCluster()
	c.host.Admin.Guard = guard
	t.Cleanup(c.close)
	return c, c.Handler("admin", http.NotFoundHandler()), token
}

// afterLogin returns the Location that a login with the given destination redirects to.
func afterLogin(t *testing.T, to string) string {
	_, handler, token := newLoginHandler(t)
	form := "token=" + url.QueryEscape(token) + "&to=" + url.QueryEscape(to)
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/login", strings.NewReader(form))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, r)
	return w.Header().Get("Location")
}

func TestLoginReturnsToTheRequestedPage(t *testing.T) {
	for to, want := range map[string]string{
		"/nodes":                         "/nodes",
		"/nodes/drain?node=n2":           "/nodes/drain?node=n2",
		"/site?url=http://shop.example/": "/site?url=http%3A%2F%2Fshop.example%2F",
		"/v1/store/backup":               "/",
		"":                               "/",
	} {
		if got := afterLogin(t, to); got != want {
			t.Errorf("login with to=%q redirects to %q, want %q", to, got, want)
		}
	}
}

// No redirect leaves the console: neither the login's, nor those that the mux and the file server derive from the path.
func FuzzRedirectStaysOnTheConsole(f *testing.F) {
	for _, seed := range []string{
		"/#/../\t/evil.example", "/#/../\\evil.example", "/?/../\t/evil.example", "//evil.example", `/\evil.example`,
		"/\n/evil.example", "/%09/evil.example/.", "/./%5Cevil.example", "https://evil.example/nodes",
		"https:evil.example", "javascript:alert(1)", "/nodes/../..//evil.example", "/nodes?a=\r\nRefresh: 0",
		"//evil.example/../assets", "/assets/../%2Fevil.example/../nodes", "/assets/https:evil.example%2F..",
	} {
		f.Add(seed)
	}
	// A browser strips tabs and newlines, and reads a backslash as a slash (WHATWG URL Standard, section 4.4).
	asBrowser := strings.NewReplacer("\t", "", "\n", "", "\r", "", `\`, "/")
	otherSite := regexp.MustCompile(`(?i)^[\x00-\x20]*(//|[a-z][a-z0-9+.-]*:)`)
	plain := regexp.MustCompile(`^(/[a-z/-]*)(\?[\w%+=&.~-]*)?$`)
	f.Fuzz(func(t *testing.T, text string) {
		c, handler, _ := newLoginHandler(t)
		if location := afterLogin(t, text); location != "" { // empty if the form is too large
			if m := plain.FindStringSubmatch(location); m == nil || c.Handlers()["GET "+exactly(m[1])] == nil {
				t.Errorf("login with to=%q redirects to %q, want a route of the console", text, location)
			}
		}
		head := "GET " + text + " HTTP/1.1\r\nHost: localhost\r\nAccept: text/html\r\n\r\n"
		if r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(head))); err == nil {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, r)
			if location := w.Header().Get("Location"); otherSite.MatchString(asBrowser.Replace(location)) {
				t.Errorf("GET %q redirects to %q, want the same site", text, location)
			}
		}
	})
}
