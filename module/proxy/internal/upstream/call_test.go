package upstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestDoRepeatsOnlyWhatIsSafe(t *testing.T) {
	faults := map[string]http.HandlerFunc{
		"refused": nil, "reset": reset, "timeout": hang, "502": status(502), "503": status(503), "504": status(504),
		"500": status(500),
	}
	for name, fault := range faults {
		for _, request := range []string{"GET ", "HEAD ", "OPTIONS ", "GET x", "POST ", "POST x", "PUT x", "DELETE "} {
			t.Run(name+" "+request, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, two)
					if fault != nil {
						r.serve(a, fault)
					}
					r.serve(b, echo)
					method, body, _ := strings.Cut(request, " ")
					safe := body == "" && method != "POST" && method != "DELETE"
					want := fault == nil || safe && name != "500"
					got := r.send(method, "/", body)
					if (got == outcome{200, body, nil}) != want || (r.take()[1] == 1) != want {
						t.Errorf("got %+v; want a retry: %v", got, want)
					}
				})
			})
		}
	}
}

func TestDoReturnsErrorResponseIfRetryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.serve(a, status(503))
		if got := r.send("GET", "/", ""); got != (outcome{503, "failed\n", nil}) {
			t.Errorf("got %+v, want the origin's 503", got)
		}
	})
}

func TestDoLimitsSends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "http://app")
		var sends atomic.Int64
		r.resolveTo(a, b, c, "10.0.0.4", "10.0.0.5")
		for _, ip := range r.names {
			r.serve(ip, func(http.ResponseWriter, *http.Request) { sends.Add(1); reset(nil, nil) })
		}
		if got := r.send("GET", "/", ""); got.err == nil || sends.Load() != maxSends {
			t.Errorf("got %+v after %d sends, want an error after %d", got, sends.Load(), maxSends)
		}
	})
}

func TestBudgetPreventsRetryStorm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.serve(a, func(w http.ResponseWriter, request *http.Request) {
			if request.URL.Path == "/crash" {
				reset(w, request)
			}
			w.WriteHeader(503)
		})
		r.serve(b, func(w http.ResponseWriter, request *http.Request) {
			if request.URL.Path != "/crash" {
				w.WriteHeader(503)
			}
		})
		r.get(150, "/", 503)
		r.take()
		r.get(100, "/", 503)
		if got := r.take(); got[0]+got[1] != 110 {
			t.Errorf("100 requests caused %v, want 110 in total", got)
		}
		r.get(4, "/crash", 200) // has its own budget
	})
}

func TestBudgetAllowsRetriesThatSucceed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.serve(a, status(503))
		r.serve(b, echo)
		r.get(3*maxOverloadRetries, "/", 200)
		r.expectDown() // one URL proves nothing
	})
}

// partial returns a handler that sends the first n bytes of body and disconnects, or all of it if n is negative.
func partial(body string, n int, chunked bool, fields ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		for _, field := range fields {
			name, value, _ := strings.Cut(field, ": ")
			w.Header().Set(name, value)
		}
		if !chunked {
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		}
		_ = http.NewResponseController(w).Flush() // a failure surfaces on the client side
		if n < 0 {
			_, _ = io.WriteString(w, body)
			return
		}
		_, _ = io.WriteString(w, body[:n])
		_ = http.NewResponseController(w).Flush()
		time.Sleep(time.Second)
		reset(w, nil)
	}
}

func TestBodyResumesOnlyWithTheSameResponse(t *testing.T) {
	page := strings.Repeat("0123456789", 1000)
	for _, second := range []struct {
		body  string
		field string
		same  bool
	}{
		{page, "X-Request-Id: 2", true},
		{page[:len(page)-1] + "x", "X-Request-Id: 2", true}, // the reader gets exactly this body
		{"x" + page[1:], "X-Request-Id: 2", false},
		{page, "Cache-Control: private", false},
		{page, "CDN-Cache-Control: no-store", false},
		{page, "Set-Cookie: a=1", false},
		{page, "Vary: Cookie", false},
		{page, `Etag: "2"`, false},
		{page, "Content-Encoding: br", false},
	} {
		for _, chunked := range []bool{false, true} {
			for _, n := range []int{1, peekBytes - 1, peekBytes, len(page) - 1} {
				synctest.Test(t, func(t *testing.T) {
					r := newRig(t, two)
					r.serve(a, partial(page, n, chunked))
					r.serve(b, partial(second.body, -1, chunked, second.field))
					got, whole := r.send("GET", "/", ""), second.same || !chunked && n < peekBytes
					if whole && got != (outcome{200, second.body, nil}) ||
						!whole && (got.err == nil || got.body != page[:n]) {
						t.Errorf("cut at %d, chunked %v, then %.3s with %s: got %d bytes, %v; want all: %v",
							n, chunked, second.body, second.field, len(got.body), got.err, whole)
					}
				})
			}
		}
	}
}

func TestBodyResumesTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, page := newRig(t, three), strings.Repeat("0123456789", 1000)
		r.serve(a, partial(page, 3000, false))
		r.serve(b, partial(page, 6000, false))
		r.serve(c, partial(page, -1, false))
		if got := r.send("GET", "/", ""); got != (outcome{200, page, nil}) {
			t.Errorf("got %d bytes, %v; want the page", len(got.body), got.err)
		}
	})
}

func TestDoRetriesEarlyStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.serve(a, func(w http.ResponseWriter, request *http.Request) {
			w.Header().Set("Content-Length", "10")
			_ = http.NewResponseController(w).Flush() // a failure surfaces on the client side
			hang(w, request)
		})
		r.serve(b, echo)
		r.get(1, "/", 200)
		r.expect("after a stall", 1, 1)
	})
}

func TestSlotIsReleasedWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		r.opts.MaxConnections = 1
		r.serve(a, status(404))
		ctx, cancel := context.WithCancel(t.Context())
		request, _ := http.NewRequestWithContext(ctx, "GET", "http://shop.example/", nil)
		response, err := r.Do(r.list, "", request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if got := r.send("GET", "/", ""); !errors.Is(got.err, ErrBusy) {
			t.Errorf("got %+v, want ErrBusy", got)
		}
		cancel()
		r.get(2, "/", 404)
	})
}

// closesWhenIdle returns a handler that acts like a server whose keep-alive timer fires just as a request arrives.
func closesWhenIdle(idle time.Duration, keepAlive string) http.HandlerFunc {
	var mu sync.Mutex
	var last time.Time
	var conn any
	return func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		this := r.Context().Value(connKey{})
		if this == conn && time.Since(last) >= idle {
			reset(w, r)
		}
		conn, last = this, time.Now()
		w.Header().Set("Keep-Alive", keepAlive)
		echo(w, r)
	}
}

func TestWritesAvoidConnectionsThatTheOriginCloses(t *testing.T) {
	for name, c := range map[string]struct {
		idleTimeout time.Duration
		keepAlive   string
	}{"announced": {time.Minute, "max=100, Timeout=2"}, "configured": {time.Second, ""}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, one)
				r.IdleConnTimeout = c.idleTimeout
				r.serve(a, closesWhenIdle(2*time.Second, c.keepAlive))
				for i, pause := range []time.Duration{0, 900, 1900, 2000, 2000, 2100, 5000, 900} {
					time.Sleep(pause * time.Millisecond)
					body := strings.Repeat("x", i%2)
					if got := r.send("POST", "/", body); got != (outcome{200, body, nil}) {
						t.Errorf("POST after %d ms = %+v, want 200", pause, got)
					}
				}
				r.expect("in total", 8)
				if r.dials != 6 {
					t.Errorf("dialed %d times, want 6", r.dials)
				}
			})
		})
	}
}

// brokenPipe is a connection whose writes fail after the first response.
type brokenPipe struct {
	net.Conn
	used atomic.Bool
}

func (c *brokenPipe) Read(p []byte) (int, error) {
	defer c.used.Store(true)
	return c.Conn.Read(p)
}

func (c *brokenPipe) Write(p []byte) (int, error) {
	if c.used.Load() {
		return 0, syscall.EPIPE
	}
	return c.Conn.Write(p)
}

func TestWriteIsRepeatedIfNothingWasWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		r.serve(a, echo)
		dial := r.Dial
		r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			return &brokenPipe{Conn: conn}, err
		}
		for i := range 3 {
			if got := r.send("POST", "/", fmt.Sprint(i)); got != (outcome{200, fmt.Sprint(i), nil}) {
				t.Errorf("POST %d = %+v, want 200", i, got)
			}
			synctest.Wait()
		}
		r.expect("in total", 3)
	})
}
