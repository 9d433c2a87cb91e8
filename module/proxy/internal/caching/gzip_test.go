package caching

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// plainOrigin serves textPage, never with gzip. It evaluates preconditions.
func plainOrigin(fields ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60", `Etag: "v1"`, "Content-Type: text/html")
		for _, field := range fields {
			if name, value, ok := strings.Cut(field, ": "); ok {
				w.Header().Set(name, value)
			}
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(textPage))
	}
}

// wantGzip checks that a response is textPage, and whether it is compressed.
func wantGzip(t *testing.T, reply *httptest.ResponseRecorder, want bool) {
	t.Helper()
	if got := reply.Header().Get("Content-Encoding") == "gzip"; got != want || decoded(reply) != textPage {
		t.Errorf("got %.20q with %v, want the page with gzip = %t", decoded(reply), reply.Header(), want)
	}
	if got := reply.Header().Get("Content-Length"); got != "" && got != fmt.Sprint(reply.Body.Len()) {
		t.Errorf("Content-Length = %s, want %d", got, reply.Body.Len())
	}
	if got := fmt.Sprint(reply.Header()); strings.Contains(got, "Klatch-") {
		t.Errorf("header = %s, want no internal fields", got)
	}
}

func TestGzipAppliesOnlyToSharedText(t *testing.T) {
	const shared = "Cache-Control: public, max-age=60"
	const cookie = "Cookie: sid=1"
	for _, c := range []struct {
		request, response, rules string
		want                     bool
	}{
		{want: true},
		{request: cookie, response: shared, want: true},
		{response: "Cache-Control: no-cache", want: true},
		{response: "Content-Type: image/svg+xml; charset=utf-8", want: true},
		{response: "Vary: Cookie", want: true},
		{request: cookie, response: shared, rules: "[key-cookies: currency]", want: true},

		{request: cookie, rules: "[key-cookies: sid]"},
		{request: cookie},
		{request: cookie, response: shared, rules: "[vary: Cookie]"},
		{request: cookie, response: "Vary: Cookie"},
		{request: cookie, response: "Cache-Control: no-cache"},
		{request: "Authorization: Bearer a"},
		{request: "Cache-Control: no-transform"},
		{request: "Accept-Encoding: gzip;q=0"},
		{request: "Range: bytes=0-"},
		{response: "Set-Cookie: sid=1"},
		{response: "Cache-Control: private"},
		{response: "Cache-Control: max-age=60, No-Transform"},
		{response: "CDN-Cache-Control: max-age=60, no-transform"},
		{response: "Cache-Control: max-age=60, no-transform", rules: "[remove-response-headers: Cache-Control]"},
		{response: "Content-Digest: sha-256=:YQ==:"},
		{response: "Content-Encoding: br"},
		{response: "Content-Type: image/png"},
		{response: "Content-Type: text/event-stream"},
		{rules: "[bypass: true]"},
		{rules: "[remove-request-headers: Accept-Encoding]"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSimulatedProxy(t, plainOrigin(c.response))
				setRules(t, p, c.rules)
				fields := []string{acceptsAll}
				if c.request != "" {
					fields = append(fields, c.request)
				}
				for range 3 { // a miss, a hit and a revalidation
					wantGzip(t, send(p, http.MethodGet, textURL, fields...), c.want)
					time.Sleep(40 * time.Second)
				}
			})
		})
	}
}

func TestGzipSharesOneFetchWithPlainClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Millisecond)
			plainOrigin("Vary: Origin")(w, r)
		})
		for range 2 {
			var clients sync.WaitGroup
			for _, p := range nodes {
				for _, coding := range []string{"gzip", "identity", "gzip", "identity"} {
					clients.Go(func() {
						reply := send(p, http.MethodGet, textURL, "Accept-Encoding: "+coding)
						wantGzip(t, reply, coding == "gzip")
						if got, want := reply.Header().Get("Vary"), "Origin, Accept-Encoding"; got != want {
							t.Errorf("Vary = %q, want %q", got, want)
						}
					})
				}
			}
			clients.Wait()
		}
		var fetches uint64
		for _, p := range nodes {
			fetches += p.counters.of("shop").Fetches.Load()
		}
		if fetches != 1 {
			t.Errorf("got %d fetches, want 1", fetches)
		}
	})
}

func TestGzipHasItsOwnEntityTag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, plainOrigin())
		tag := send(p, http.MethodGet, textURL, acceptsGzip).Header().Get("Etag")
		for _, c := range []struct {
			method, coding, condition string
			want                      int
		}{
			{http.MethodGet, "gzip", "If-None-Match", http.StatusNotModified},
			{http.MethodHead, "gzip", "If-None-Match", http.StatusNotModified},
			{http.MethodGet, "identity", "If-None-Match", http.StatusOK},
			{http.MethodPut, "gzip", "If-None-Match", http.StatusPreconditionFailed},
			{http.MethodPut, "gzip", "If-Match", http.StatusOK},
			{http.MethodGet, "gzip", "If-None-Match", http.StatusNotModified}, // a miss, after the write
		} {
			got := send(p, c.method, textURL, "Accept-Encoding: "+c.coding, c.condition+": "+tag).Code
			if got != c.want {
				t.Errorf("%s for %s with %s: %s = %d, want %d", c.method, c.coding, c.condition, tag, got, c.want)
			}
		}
	})
}

func TestGzipDoesNotHoldBackSlowBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			cacheable(textPage[:100])(w, r)
			_ = http.NewResponseController(w).Flush()
			time.Sleep(2 * gzipWait)
			_, _ = io.WriteString(w, textPage[100:])
		})
		wantGzip(t, send(p, http.MethodGet, textURL, acceptsGzip), false)
		wantGzip(t, send(p, http.MethodGet, textURL, acceptsGzip), true)
	})
}

func TestGzipIsChargedToTheBudgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, plainOrigin())
		budget, entries := p.cache.gzip.budget, p.cache.memory.entries
		exhaust := func() { budget.AllowN(time.Now(), int(budget.Tokens())) }
		exhaust()
		wantGzip(t, send(p, http.MethodGet, textURL, acceptsGzip), false)
		before := entries.WeightedSize()

		time.Sleep(time.Second)
		reply := send(p, http.MethodGet, textURL, acceptsGzip)
		wantGzip(t, reply, true)
		if got, want := entries.WeightedSize(), before+uint64(reply.Body.Len()); got < want {
			t.Errorf("the cache weighs %d bytes, want at least %d", got, want)
		}

		time.Sleep(time.Minute)
		exhaust() // a revalidation keeps the compressed body
		wantGzip(t, send(p, http.MethodGet, textURL, acceptsGzip), true)
	})
}
