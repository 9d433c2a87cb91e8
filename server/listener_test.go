package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
	"klatch/internal/listener/preauth"
	"klatch/internal/testkit/netsim"
)

// net/http logs one line for each failed handshake.
func TestConnectionLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zap.InfoLevel)
		server := newHTTPServer("http", zap.New(core))
		for port := range 10_000 {
			server.ErrorLog.Printf("http: TLS handshake error from 192.0.2.1:%d: EOF", port)
		}
		if logged := lines.Len(); logged == 0 || logged > 100 {
			t.Errorf("logged %d lines for 10,000 failed handshakes, want 1 to 100", logged)
		}
	})
}

func TestHTTPServerLimitsUnauthenticatedConnections(t *testing.T) {
	open, locked := access.NewGuard(zap.NewNop()), access.NewGuard(zap.NewNop())
	if err := locked.SetTokens(access.Tokens{{Name: "app"}}); err != nil {
		t.Fatal(err)
	}
	guarded := func(g *access.Guard) http.Handler {
		return http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { g.Identify(r) })
	}
	for name, c := range map[string]struct {
		handler  http.Handler
		wantOpen bool
	}{
		"visitor":         {anonymous(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})), true},
		"accepted caller": {guarded(open), true},
		"rejected caller": {guarded(locked), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			listener, server := netsim.Listen(t), newHTTPServer("http", zap.NewNop())
			server.Handler = c.handler
			go func() { _ = server.Serve(listener) }() // returns after Close
			defer server.Close()
			dial := func() net.Conn {
				conn, err := listener.Dial(t.Context(), "", "")
				if err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				return conn
			}
			first := dial()
			if !isServed(first) {
				t.Fatalf("%s: the first request failed", name)
			}
			for range preauth.MaxClients {
				dial()
			}
			time.Sleep(preauth.ClientGrace)
			if !isServed(dial()) {
				t.Errorf("%s: silent connections locked out a new client", name)
			}
			if got := isServed(first); got != c.wantOpen {
				t.Errorf("%s: connection open after a flood = %t, want %t", name, got, c.wantOpen)
			}
		})
	}
}

// isServed reports whether a request on conn gets a response.
func isServed(conn net.Conn) bool {
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n") // a failure shows in the read
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	return err == nil && resp.Body.Close() == nil
}
