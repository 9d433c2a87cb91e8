package upstream

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"klatch/internal/testkit/netsim"
)

// fillPool leaves n idle connections to origins that take some time to respond.
func (r *rig) fillPool(n int) {
	var requests sync.WaitGroup
	for range n {
		requests.Go(func() { r.send("GET", "/", "") })
		synctest.Wait()
	}
	requests.Wait()
	synctest.Wait()
	r.take()
}

func TestDoSurvivesPoolOfStaleConnections(t *testing.T) {
	for _, list := range []string{one, three} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, list)
			var used sync.Map
			for _, ip := range []string{a, b, c} {
				r.serve(ip, func(w http.ResponseWriter, request *http.Request) {
					if _, reused := used.LoadOrStore(request.Context().Value(connKey{}), true); reused {
						reset(w, request)
					}
					time.Sleep(time.Millisecond)
				})
			}
			r.fillPool(40)
			r.get(12, "/", 200)
			if got := r.take(); got[0]+got[1]+got[2] != 24 {
				t.Errorf("12 requests caused %v, want 24 in total", got)
			}
			r.expectDown()
		})
	}
}

func TestBudgetCoversDroppedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		r.serve(a, func(w http.ResponseWriter, request *http.Request) {
			if request.URL.Path == "/crash" {
				reset(w, request)
			}
			time.Sleep(time.Millisecond)
		})
		r.poolOf(r.list, "").brokenRetries.capacity = retryCost
		r.fillPool(40)
		r.send("GET", "/crash", "")
		r.expect("within the budget", 2)
		r.send("GET", "/crash", "")
		r.expect("over the budget", 1)
	})
}

// A crashing origin has the fewest requests in flight. Retrying there would cost the budget twice.
func TestDroppedRequestMovesToAnotherOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, three)
		for _, ip := range []string{a, b, c} {
			r.serve(ip, func(w http.ResponseWriter, request *http.Request) {
				time.Sleep(time.Millisecond)
				if request.URL.Path == "/crash" && ip == a {
					reset(w, request)
				}
				time.Sleep(time.Millisecond)
			})
		}
		r.fillPool(9)
		var requests sync.WaitGroup
		for range 3 {
			requests.Go(func() { r.get(1, "/crash", 200) })
			synctest.Wait()
		}
		requests.Wait()
		if got := r.take(); got[0] != 1 {
			t.Errorf("the origins received %v, want 1 at the first", got)
		}
	})
}

func TestHealthCheckIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		r.healthPath = "/health"
		var checks atomic.Int64
		r.serve(a, func(w http.ResponseWriter, request *http.Request) {
			if request.URL.Path == r.healthPath {
				checks.Add(1)
				reset(w, request)
			}
			time.Sleep(time.Millisecond)
		})
		r.fillPool(10)
		checks.Store(0)
		time.Sleep(checkInterval)
		if got := checks.Load(); got != 1 {
			t.Errorf("the origin received %d checks in one interval, want 1", got)
		}
	})
}

// serveHTTP2 starts an origin at a, with the name example.com, that calls fail for each request.
func (r *rig) serveHTTP2(fail func(f *http2.Framer, stream uint32) error) {
	serve := func(_ *http.Server, conn *tls.Conn, _ http.Handler) {
		_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))) // ReadFrame would fail too
		framer := http2.NewFramer(conn, conn)
		for err := framer.WriteSettings(); err == nil; {
			var frame http2.Frame
			frame, err = framer.ReadFrame()
			if headers, ok := frame.(*http2.HeadersFrame); ok {
				r.mu.Lock()
				r.received[a]++
				endless := r.received[a] > 10
				r.mu.Unlock()
				if endless {
					return
				}
				err = fail(framer, headers.StreamID)
			}
		}
	}
	r.servers[a] = netsim.Listen(r.t)
	server := &httptest.Server{Listener: r.servers[a], EnableHTTP2: true, Config: &http.Server{
		TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": serve},
	}}
	server.StartTLS()
	r.t.Cleanup(server.Close)
	r.t.Cleanup(server.CloseClientConnections)
	r.tls.RootCAs = x509.NewCertPool()
	r.tls.RootCAs.AddCert(server.Certificate())
	r.resolveTo(a)
}

func TestDoBoundsAttemptsOverHTTP2(t *testing.T) {
	for name, fail := range map[string]func(*http2.Framer, uint32) error{
		"refused": func(f *http2.Framer, id uint32) error { return f.WriteRSTStream(id, http2.ErrCodeRefusedStream) },
		"reset":   func(f *http2.Framer, id uint32) error { return f.WriteRSTStream(id, http2.ErrCodeProtocol) },
		"go away": func(f *http2.Framer, _ uint32) error { return f.WriteGoAway(0, http2.ErrCodeNo, nil) },
	} {
		for method, want := range map[string]int{"GET": 2, "POST": 1} {
			if name == "reset" {
				want = 1 // the transport would not resend the request, so that does not count as dropped
			}
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, "https://example.com")
				r.serveHTTP2(fail)
				r.send(method, "/", "")
				synctest.Wait()
				r.expect(method+", "+name, want)
			})
		}
	}
}
