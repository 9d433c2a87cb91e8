package caching

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

const stallTimeout = 2 * time.Second

func withStallTimeout(o *Options) { o.Timeout = stallTimeout }

// sleep waits for d and reports whether the request is still wanted.
func sleep(r *http.Request, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.Context().Done():
		return false
	}
}

// visit sends a GET that gives up after limit, and returns the response and the time it took.
func visit(p *testProxy, limit time.Duration, fields ...string) (*httptest.ResponseRecorder, time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://shop.example/", nil)
	set(request.Header, fields...)
	reply, began := httptest.NewRecorder(), time.Now()
	p.ServeHTTP(reply, request)
	return reply, time.Since(began)
}

// badResponse describes the one response with which an otherwise healthy origin fails.
type badResponse struct {
	fault   string // stall, trickle or break
	offset  int    // bytes of the body before the fault; -1 for a fault before the header
	chunked bool
	stale   bool // the cache has a stale response
}

const pageBytes = 6000

func (b badResponse) serve(w http.ResponseWriter, r *http.Request) {
	if b.offset >= 0 {
		set(w.Header(), "Cache-Control: max-age=3600", `ETag: "bad"`)
		if !b.chunked {
			set(w.Header(), fmt.Sprint("Content-Length: ", pageBytes))
		}
		_, _ = w.Write(make([]byte, b.offset))
		_ = http.NewResponseController(w).Flush()
	}
	switch b.fault {
	case "break":
		sleep(r, stallTimeout/2)
	case "trickle":
		for b.offset >= 0 && sleep(r, stallTimeout*3/4) {
			_, _ = w.Write([]byte{0})
			_ = http.NewResponseController(w).Flush()
		}
		fallthrough
	default:
		<-r.Context().Done()
	}
	panic(http.ErrAbortHandler)
}

// Whatever goes wrong with one response, its clients are released and later clients get the page, on every node.
func TestProxyRecoversFromBadResponse(t *testing.T) {
	for _, fault := range []string{"stall", "trickle", "break"} {
		for _, offset := range []int{-1, 0, 1, pageBytes / 2, pageBytes - 100} {
			for i := range 4 {
				bad := badResponse{fault: fault, offset: offset, chunked: i&1 != 0, stale: i&2 != 0}
				t.Run(fmt.Sprintf("%+v", bad), func(t *testing.T) { synctest.Test(t, bad.check) })
			}
		}
	}
}

func (b badResponse) check(t *testing.T) {
	page := strings.Repeat("x", pageBytes)
	var failing atomic.Bool
	nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
		if failing.Swap(false) {
			b.serve(w, r)
			return
		}
		set(w.Header(), "Cache-Control: max-age=1", `ETag: "good"`)
		_, _ = io.WriteString(w, page)
	}, withStallTimeout)
	if b.stale {
		visit(nodes["n1"], time.Minute)
		time.Sleep(time.Minute)
	}
	failing.Store(true)
	kinds := []string{"Accept: */*", "Cookie: a=1", `If-None-Match: "0"`, "Range: bytes=0-", "Cache-Control: no-cache"}
	const limit = 10 * stallTimeout
	endless := b.fault == "trickle" && b.chunked // a slow stream, which its clients may follow
	var clients sync.WaitGroup
	defer clients.Wait()
	for _, kind := range kinds {
		clients.Go(func() {
			if _, took := visit(nodes["n1"], limit, kind); took >= limit && !endless {
				t.Errorf("an early request with %s hangs", kind)
			}
		})
		synctest.Wait()
	}
	time.Sleep(stallTimeout + time.Millisecond)
	for _, node := range []string{"n2", "n1"} {
		for _, kind := range kinds {
			if reply, took := visit(nodes[node], limit, kind); reply.Body.String() != page || took >= stallTimeout {
				t.Errorf("a late request to %s with %s: status %d and %d bytes after %v, want the page at once",
					node, kind, reply.Code, reply.Body.Len(), took)
			}
		}
	}
}

func TestProxyDoesNotJoinStaleFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			set(w.Header(), "Cache-Control: max-age=5")
			_, _ = fmt.Fprint(w, fetches.Add(1))
			if fetches.Load() == 1 {
				_ = http.NewResponseController(w).Flush()
				sleep(r, 20*time.Second)
			}
		})
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { visit(p, time.Minute) })
		time.Sleep(6 * time.Second)
		if reply, took := visit(p, time.Minute); reply.Body.String() != "2" || took > 0 {
			t.Errorf("got response %q after %v, want 2 at once", reply.Body, took)
		}
	})
}

// A pause ends a body that is finite or shared, with a warning. Other bodies may be streams.
func TestProxyBoundsPauseInBody(t *testing.T) {
	for _, c := range []struct {
		fields []string
		ends   bool
	}{
		{[]string{"Cache-Control: max-age=60"}, true},
		{[]string{"Cache-Control: private", "Content-Length: 2"}, true},
		{[]string{"Cache-Control: no-cache", `ETag: "1"`, "Content-Length: 2"}, true},
		{[]string{"Cache-Control: private"}, false},
		{[]string{"Cache-Control: no-cache", `ETag: "1"`}, false},
		{[]string{"Cache-Control: max-age=60", "Content-Type: text/event-stream; charset=utf-8"}, false},
	} {
		for _, request := range []string{"Accept: */*", "Upgrade: ignored"} { // with and without a flight
			synctest.Test(t, func(t *testing.T) {
				core, logs := observer.New(zap.WarnLevel)
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					set(w.Header(), c.fields...)
					_, _ = io.WriteString(w, "a")
					_ = http.NewResponseController(w).Flush()
					if sleep(r, time.Hour) {
						_, _ = io.WriteString(w, "b")
					}
				}, withStallTimeout, func(o *Options) { o.Logger = zap.New(core) })
				want, warnings := time.Hour, 0
				if c.ends && (len(c.fields) > 1 || request == "Accept: */*") {
					want, warnings = stallTimeout, 1
				}
				_, took := visit(p, 2*time.Hour, request)
				if n := logs.FilterMessageSnippet("the origin stalled").Len(); took != want || n != warnings {
					t.Errorf("%q, %s: ended after %v with %d warnings, want %v and %d",
						c.fields, request, took, n, want, warnings)
				}
			})
		}
	}
}

// A refresh that hangs occupies one slot, however many hits its URL gets.
func TestProxyRefreshesObjectOnceAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			set(w.Header(), "Cache-Control: max-age=1, stale-while-revalidate=600")
			if fetches.Add(1) == 2 {
				<-r.Context().Done()
			}
		})
		for range 50 {
			visit(p, time.Minute)
			time.Sleep(refreshPause)
		}
		if n := len(p.refreshing); n != 1 {
			t.Errorf("%d refreshes are running, want 1", n)
		}
		time.Sleep(time.Minute)
		visit(p, time.Minute)
		synctest.Wait()
		if n := fetches.Load(); n != 3 {
			t.Errorf("fetches after the refresh has timed out = %d, want 3", n)
		}
	})
}

// A reader that advances just often enough not to count as stalled must not set the pace for the others.
func TestSpoolRemovesTricklingReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		s := newSpool(256<<10, func() {}, nil)
		slow, _ := s.reader(t.Context())
		fast, _ := s.reader(t.Context())
		var all sync.WaitGroup
		defer all.Wait()
		all.Go(func() { fill(s, strings.NewReader(strings.Repeat("x", size)), -1) })
		all.Go(func() {
			for err := error(nil); err == nil; _, err = slow.Read(make([]byte, 4<<10)) {
				time.Sleep(stallTime / 4)
			}
		})
		began := time.Now()
		if n, err := io.Copy(io.Discard, fast); n != size || err != nil || time.Since(began) > stallTime {
			t.Errorf("got %d bytes, %v after %v; want %d within %v", n, err, time.Since(began), size, stallTime)
		}
	})
}
