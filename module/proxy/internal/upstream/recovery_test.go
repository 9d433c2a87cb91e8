package upstream

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// blackhole makes connection attempts to ip time out.
func (r *rig) blackhole(ip string) {
	dial := r.Dial
	r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, _, _ := net.SplitHostPort(address); host == ip {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, network, address)
	}
}

// expectNoStall sends a GET every second for a minute, and fails if one takes longer than limit.
func (r *rig) expectNoStall(limit time.Duration) {
	r.t.Helper()
	stalled := 0
	for range 60 {
		began := time.Now()
		if r.get(1, "/", 200); time.Since(began) > limit {
			stalled++
		}
		time.Sleep(time.Second)
	}
	if stalled > 0 {
		r.t.Errorf("%d of 60 requests took longer than %v, want none", stalled, limit)
	}
}

func TestVisitorsDoNotWaitForUnreachableBackend(t *testing.T) {
	for list, dead := range map[string]string{two: b, "http://app": "fd00::1"} {
		t.Run(dead, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, list)
				r.resolveTo(a, dead)
				r.blackhole(dead)
				r.send("GET", "/", "") // a is briefly down, so the request tries both
				r.serve(a, echo)
				r.get(1, "/", 200) // may try either, since both are down
				r.expectNoStall(0)
			})
		})
	}
}

func TestFaultyFallbackGetsNoTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "http://app")
		r.resolveTo(a, "fd00::1")
		r.serve(a, echo)
		r.serve("fd00::1", hang)
		r.get(1, "/", 200)
		fallback := r.poolOf(r.list, "").members.Load().backends[1]
		fallback.worked.Store(true)
		fallback.down.Store(faulty)
		r.expectNoStall(0)
		r.expectDown()
	})
}

func TestSlowNameDoesNotBlockOtherOrigins(t *testing.T) {
	for _, other := range []string{one, "http://fast"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "http://slow,"+other)
			r.resolveTo(a)
			r.serve(a, echo)
			r.serve(b, echo)
			var broken atomic.Bool
			lookup := r.Lookup
			r.Lookup = func(ctx context.Context, network, host string) ([]netip.Addr, error) {
				if host != "slow" {
					return lookup(ctx, network, host)
				}
				if broken.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				time.Sleep(lookupTime / 2)
				return []netip.Addr{netip.MustParseAddr(b)}, nil
			}
			for _, when := range []string{"at first", "with old addresses"} {
				began := time.Now()
				if r.get(4, "/", 200); time.Since(began) >= time.Second {
					t.Errorf("%s: requests waited for %v, want less than 1 s", when, time.Since(began))
				}
				r.expect(when, 4, 0)
				r.expectDown()
				time.Sleep(lookupTime)
				r.get(4, "/", 200)
				r.expect(when+", after the lookup", 2, 2)
				time.Sleep(maxAge)
				broken.Store(true)
			}
		})
	}
}

func TestReportEndsWithoutRequests(t *testing.T) {
	for name, change := range map[string]func(*rig) time.Duration{
		"recovered": func(r *rig) time.Duration { r.serve(a, echo); return trialInterval + checkInterval },
		"moved":     func(r *rig) time.Duration { r.resolveTo(b); return time.Minute + checkInterval },
		"removed":   func(*rig) time.Duration { return time.Minute + checkInterval },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, "http://app")
				r.resolveTo(a)
				r.send("GET", "/", "")
				r.expectDown("http://app (" + a + ")")
				time.Sleep(change(r))
				r.expectDown()
			})
		})
	}
}

func TestWriteWithIdempotencyKeyIsSentOnce(t *testing.T) {
	for _, c := range []string{"POST Idempotency-Key", "DELETE X-Idempotency-Key"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, one)
			method, field, _ := strings.Cut(c, " ")
			r.serve(a, func(w http.ResponseWriter, request *http.Request) {
				if request.Method == method {
					if got := request.Header.Get(field); got != "1" {
						t.Errorf("the origin received %s: %q, want 1", field, got)
					}
					reset(w, request)
				}
			})
			r.get(1, "/", 200) // leaves an idle connection
			r.take()
			request, _ := http.NewRequestWithContext(t.Context(), method, "http://shop.example/", nil)
			request.Header.Set(field, "1")
			if response, err := r.Do(r.list, "", request); err == nil {
				response.Body.Close()
			}
			r.expect(c, 1)
			if request.Header.Get(field) != "1" {
				t.Errorf("Do changed the header to %v", request.Header)
			}
		})
	}
}
