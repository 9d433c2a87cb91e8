package node

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/http/pace"
	"klatch/internal/testkit"
)

// A client sends one byte per second to each listener. The node must close the connection and abort the proxied origin
// request.
func TestSlowRequestBodyClosesConnection(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	ended := make(chan error, 1)
	origin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		ended <- err
	}))
	t.Cleanup(origin.Close)
	config := valid()
	config.Proxy, config.Origin, config.ClientMinRate = "127.0.0.1:0", originAt(t, origin.URL), 500
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.stop(t.Context()) })

	var clients sync.WaitGroup
	for listener, path := range map[string]string{
		"proxy": "/upload", "app": "/app", "http": "/v1/sessions", "admin": "/v1/sessions",
	} {
		clients.Go(func() {
			response, err := trickle(n.Address(listener), path)
			if err != nil {
				t.Error(err)
			}
			if strings.Count(response, "HTTP/1.1 ") > 1 {
				t.Errorf("%s parsed the rest of the body as another request: %q", listener, response)
			}
			if listener == "proxy" && !strings.Contains(response, "client-slow") {
				t.Errorf("proxy response = %q, want client-slow", response)
			}
		})
	}
	clients.Wait()
	if err := <-ended; err == nil {
		t.Error("the origin read the body without an error, want it truncated")
	}
}

var errOpen = errors.New("the connection is still open")

// trickle sends a body slowly and returns the response. It returns an error if the server does not close the connection
// in time.
func trickle(address, path string) (response string, err error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	var received strings.Builder
	defer conn.Close()
	if _, err := fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: shop.example\r\nContent-Type: "+
		"application/json\r\nContent-Length: 1000\r\n\r\n", path); err != nil {
		return "", err
	}
	for began := time.Now(); time.Since(began) < 3*pace.Grace; {
		if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			return "", err
		}
		_, err := io.Copy(&received, conn)
		if timeout := net.Error(nil); !errors.As(err, &timeout) || !timeout.Timeout() {
			return received.String(), nil
		}
		if _, err := conn.Write([]byte(" ")); err != nil {
			return received.String(), nil
		}
	}
	return "", fmt.Errorf("%s%s: %w", address, path, errOpen)
}
