package upstream

import (
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestPickPrefersFewestInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, release := newRig(t, three), make(chan struct{})
		for _, ip := range []string{a, b, c} {
			r.serve(ip, func(_ http.ResponseWriter, request *http.Request) {
				if request.URL.Path == "/slow" {
					<-release
				}
			})
		}
		r.get(9, "/", 200)
		r.expect("when idle", 3, 3, 3)
		var slow sync.WaitGroup
		slow.Go(func() { r.send("GET", "/slow", "") })
		synctest.Wait()
		r.get(8, "/", 200)
		r.expect("while the first is busy", 1, 4, 4)
		close(release)
		slow.Wait()
	})
}

func TestUnreachableBackendIsEjectedAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.serve(b, echo)
		r.get(10, "/", 200)
		if r.dials != 2 {
			t.Errorf("dialed %d times, want once per origin", r.dials)
		}
		time.Sleep(trialInterval)
		if now := r.opts.Problems.Now(); len(now) != 1 || !strings.Contains(now[0].Text, one) {
			t.Errorf("problems = %v, want one that names %s", now, one)
		}
		r.serve(a, echo)
		time.Sleep(checkInterval)
		r.take()
		r.get(10, "/", 200)
		r.expect("after its return", 5, 5)
		time.Sleep(checkInterval)
		if r.opts.Problems.Has(Down) {
			t.Error("the problem is still active, want it cleared")
		}
	})
}

func TestFaultyBackendIsEjectedAndReturns(t *testing.T) {
	for _, fault := range []http.HandlerFunc{status(503), reset, hang} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, two)
			var repaired atomic.Bool
			r.serve(a, func(w http.ResponseWriter, request *http.Request) {
				if !repaired.Load() {
					fault(w, request)
				}
			})
			r.serve(b, echo)
			r.get(20, "/#", 200)
			r.expect("while it fails", maxStrikes, 20)
			time.Sleep(trialInterval)
			r.send("POST", "/", "")
			r.expect("a write is no trial", 0, 1)
			repaired.Store(true)
			r.get(10, "/#", 200)
			r.expect("after its repair", 5, 5)
		})
	}
}

func TestVisitorCannotEjectBackends(t *testing.T) {
	page := strings.Repeat("x", 2*peekBytes)
	for _, fault := range []http.HandlerFunc{status(503), reset, hang, partial(page, peekBytes, false)} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, two)
			r.serve(a, fault)
			r.serve(b, fault)
			for i := range 12 {
				r.send([]string{"GET", "GET", "POST"}[i%3], fmt.Sprint("/bad/", i), "")
				r.expectDown()
			}
		})
	}
}

func TestStrikesEjectAtMostHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, three)
		r.serve(a, status(503))
		r.serve(b, status(503))
		r.serve(c, echo)
		r.get(20, "/#", 200)
		if _, down := r.census(); len(down) != 1 {
			t.Errorf("down = %q, want one of three", down)
		}
	})
}

func TestPoolFailsOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		if got := r.send("POST", "/", "x"); got.err == nil {
			t.Errorf("got %+v, want an error", got)
		}
		r.expectDown(one, "http://"+b)
		r.serve(b, echo)
		if got := r.send("POST", "/", "x"); got != (outcome{200, "x", nil}) {
			t.Errorf("got %+v, want 200 without waiting for a trial", got)
		}
		r.expectDown(one)
	})
}

func TestHealthChecksDrainBackends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, two)
		r.healthPath = "/healthz"
		var draining [2]atomic.Bool
		for i, ip := range []string{a, b} {
			r.serve(ip, func(w http.ResponseWriter, request *http.Request) {
				if request.URL.Path == "/healthz" && (draining[i].Load() || request.Host != ip) {
					w.WriteHeader(500)
				}
			})
		}
		r.get(2, "/", 200)
		r.take()
		time.Sleep(checkInterval / 2)
		for _, step := range []struct {
			a, b bool
			want []int
		}{
			{true, false, []int{5, 5}}, {true, false, []int{0, 10}}, {true, true, []int{0, 10}},
			{true, true, []int{5, 5}}, {false, true, []int{10, 0}}, {false, false, []int{5, 5}},
		} {
			draining[0].Store(step.a)
			draining[1].Store(step.b)
			time.Sleep(checkInterval)
			r.get(10, "/", 200)
			r.expect(fmt.Sprint("draining ", step.a, step.b), step.want...)
		}
	})
}

func TestHealthChecksAreBoundedAndPoolsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		for i := range 3000 {
			r.poolOf(parse(t, fmt.Sprint(one, ":", i+1)), "/healthz")
		}
		time.Sleep(5 * time.Second)
		r.mu.Lock()
		if most := maxChecks + 5*maxCheckRate; r.dials > most || r.dials < most/2 {
			t.Errorf("%d checks in 5 s, want close to %d", r.dials, most)
		}
		r.mu.Unlock()
	})
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, one)
		if r.poolOf(parse(t, one+"/shop"), "") != r.poolOf(parse(t, one+"/blog"), "") {
			t.Error("lists with the same servers have separate pools")
		}
		for range 2 {
			r.send("GET", "/", "")
			time.Sleep(reportTime - time.Second)
			if !r.opts.Problems.Has(Down) {
				t.Error("the origin is not reported as down")
			}
			time.Sleep(unusedTime - reportTime + 2*checkInterval)
			if n := len(r.allPools()); n != 0 || r.opts.Problems.Has(Down) {
				t.Errorf("%d pools and the problems %v are left, want none", n, r.opts.Problems.Now())
			}
		}
	})
}

func TestNamesAreResolvedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "http://app")
		for _, ip := range []string{a, b, c} {
			r.serve(ip, echo)
		}
		if got := r.send("GET", "/", ""); got.err == nil {
			t.Errorf("got %+v, want a DNS error", got)
		}
		r.expectDown("http://app")
		r.resolveTo(a, b)
		time.Sleep(downAge)
		r.get(4, "/", 200)
		r.expect("at first", 2, 2, 0)

		r.resolveTo(b, c)
		time.Sleep(refreshAge)
		r.get(1, "/", 200)
		synctest.Wait()
		r.take()
		r.get(4, "/", 200)
		r.expect("after a change", 0, 2, 2)

		r.resolveTo()
		time.Sleep(maxAge)
		r.get(4, "/", 200)
		r.expect("while DNS fails", 0, 2, 2)

		r.resolveTo(a)
		time.Sleep(maxAge)
		r.get(4, "/", 200)
		r.expect("after a pause", 4, 0, 0)
	})
}

func TestIPv6IsAFallback(t *testing.T) {
	for _, ip := range []string{"127.0.0.1", "::1"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "http://localhost")
			r.resolveTo("::1", "::ffff:127.0.0.1")
			r.serve(ip, status(503))
			r.get(4, "/", 503)
			r.expectDown()
			if r.retries[badStatus].Load() != 0 || r.dials > 2 {
				t.Errorf("%s: %d retries, %d dials; want 0 and at most 2", ip, r.retries[badStatus].Load(), r.dials)
			}
		})
	}
}

func TestTLSIsVerifiedAgainstTheName(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Key", r.Header.Get("Idempotency-Key"))
		fmt.Fprint(w, r.TLS.ServerName, " ", r.Host, " ", r.Proto)
	}))
	server.EnableHTTP2, server.Config.ErrorLog = true, log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	r := newRig(t, "https://example.com:"+port)
	r.Dial, r.tls.RootCAs = new(net.Dialer).DialContext, x509.NewCertPool()
	r.tls.RootCAs.AddCert(server.Certificate())
	r.resolveTo("127.0.0.1")
	if got := r.send("POST", "/", "x"); got != (outcome{200, "example.com shop.example HTTP/2.0", nil}) {
		t.Errorf("got %+v, want the origin's name in TLS and the client's in Host", got)
	}

	write, _ := http.NewRequestWithContext(t.Context(), "DELETE", "http://shop.example/", nil)
	write.Header.Set("Idempotency-Key", "1")
	if response, err := r.Do(r.list, "", write); err != nil || response.Body.Close() != nil ||
		response.Header.Get("Key") != "1" {
		t.Errorf("DELETE = %v, %v; want the idempotency key to arrive over HTTP/2", response, err)
	}

	upgrade, _ := http.NewRequestWithContext(t.Context(), "GET", "http://shop.example/", nil)
	upgrade.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	if response, err := r.Do(r.list, "", upgrade); err != nil || response.Body.Close() != nil ||
		response.ProtoMajor != 1 {
		t.Errorf("upgrade = %v, %v; want HTTP/1.1", response, err)
	}

	r.list = parse(t, "https://other.example:"+port) // the certificate is valid for its address
	if got := r.send("GET", "/", ""); got.err == nil || !strings.Contains(got.err.Error(), "not other.example") {
		t.Errorf("got %+v, want a certificate error", got)
	}
}

func TestUnixSocket(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // the path of t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	listener, err := net.Listen("unix", filepath.Join(dir, "a b"))
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(echo)}}
	server.Start()
	defer server.Close()
	r := newRig(t, "unix:"+dir+"/missing,unix:"+dir+"/a%20b")
	r.Dial = new(net.Dialer).DialContext
	if got := r.send("POST", "/", "x"); got != (outcome{200, "x", nil}) {
		t.Errorf("got %+v, want 200", got)
	}
}
