package caching

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/netsim"
)

func TestDrainEndsOnlyOpenEndedRequests(t *testing.T) {
	const (
		grace, never = 10 * time.Second, time.Hour
		late, last   = grace - drainMargin, grace - drainMargin/2
		events, size = "Content-Type: text/event-stream", "Content-Length: 4097"
	)
	for name, c := range map[string]struct {
		method   string
		field    string        // of a response that begins at once; empty if it begins only at the end
		duration time.Duration // at the origin
		want     time.Duration
		status   int
		aborted  bool
	}{
		"event stream":         {"GET", events, never, 0, 200, false},
		"WebSocket":            {"GET", "Upgrade: websocket", never, 0, 101, false},
		"long poll":            {"GET", "", never, late, 503, false},
		"other stream":         {"GET", "Content-Type: application/x-ndjson", never, late, 200, true},
		"shared stream":        {"GET", "Cache-Control: max-age=60", never, late, 200, true},
		"slow page":            {"GET", "", grace / 2, grace / 2, 200, false},
		"chunked download":     {"GET", "Content-Type: text/csv", grace / 2, grace / 2, 200, false},
		"download":             {"GET", size, last, last, 200, false},
		"slow write":           {"POST", "", last, last, 200, false},
		"write with events":    {"POST", events, grace / 2, grace / 2, 200, false},
		"write with no ending": {"POST", events, never, late, 200, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					if c.status == http.StatusSwitchingProtocols {
						conn, _, _ := http.NewResponseController(w).Hijack()
						defer conn.Close()
						_, _ = io.WriteString(conn, "HTTP/1.1 101 OK\r\nConnection: Upgrade\r\n"+c.field+"\r\n\r\n")
						_, _ = io.Copy(io.Discard, conn)
						return
					}
					if c.field != "" {
						set(w.Header(), c.field)
						_, _ = w.Write(make([]byte, 4096))
						_ = http.NewResponseController(w).Flush()
					}
					sleep(r, c.duration)
					_, _ = io.WriteString(w, "b")
				})
				front := netsim.NewServer(t, p)
				ctx, cancel := context.WithTimeout(t.Context(), grace)
				defer cancel()
				time.AfterFunc(time.Nanosecond, func() { p.Drain(ctx) })
				request, _ := http.NewRequestWithContext(ctx, c.method, front.URL, nil)
				if c.status == http.StatusSwitchingProtocols {
					set(request.Header, "Connection: Upgrade", c.field)
				}
				began := time.Now()
				response, err := front.Client().Do(request)
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()
				_, err = io.Copy(io.Discard, response.Body)
				took := time.Since(began).Round(time.Millisecond)
				if took != c.want || response.StatusCode != c.status || (err != nil) != c.aborted {
					t.Errorf("status %d, error %v after %v; want %d, aborted %t after %v",
						response.StatusCode, err, took, c.status, c.aborted, c.want)
				}
			})
		})
	}
}
