package session

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/users"
	"klatch/internal/sessionhttp"
)

// pipeWriter hands over one end of a pipe.
type pipeWriter struct {
	http.ResponseWriter
	conn net.Conn
}

func (w pipeWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) { return w.conn, nil, nil }

func TestSocketEndsWithItsLogin(t *testing.T) {
	readUser := func(s *Current) { s.User() }
	logout := func(t *testing.T, n *nodes, cookie string) {
		n.request(1, cookie, func(s *Current) error { return s.Logout(t.Context()) })
	}
	request := func(handler func(*Current) error) func(*testing.T, *nodes, string) {
		return func(_ *testing.T, n *nodes, cookie string) { n.request(1, cookie, handler) }
	}
	for name, test := range map[string]struct {
		handler  func(*Current)
		then     func(t *testing.T, n *nodes, cookie string)
		wantOpen bool
	}{
		"logout": {readUser, logout, false},
		"revocation": {readUser, func(t *testing.T, n *nodes, _ string) {
			if _, err := users.Of(n.all[1].Scope).LogoutUser(t.Context(), "ann"); err != nil {
				t.Fatal(err)
			}
		}, false},
		"new secret":     {readUser, request(loginAnn), false},
		"expiry":         {readUser, func(*testing.T, *nodes, string) { time.Sleep(40 * time.Minute) }, false},
		"change":         {readUser, request(fillCart), true},
		"unused session": {func(*Current) {}, logout, true},
		"own watch":      {func(s *Current) { s.Watch(context.Background()) }, logout, true},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				cookie := n.request(0, "", loginAnn)
				server, browser := net.Pipe()
				r := httptest.NewRequest(http.MethodGet, "/", nil)
				r.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
				wrap := middleware(n.all[0], sessionhttp.Policy{})
				wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					test.handler(From(r))
					conn, _, err := http.NewResponseController(w).Hijack()
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { conn.Close() })
				})).ServeHTTP(pipeWriter{httptest.NewRecorder(), server}, r)

				test.then(t, n, cookie)
				synctest.Wait()
				if open := browser.SetDeadline(time.Time{}) == nil; open != test.wantOpen {
					t.Errorf("the connection is open: %t, want %t", open, test.wantOpen)
				}
			})
		})
	}
}
