package caching

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const (
	modified     = "Fri, 01 Jan 1999 00:00:00 GMT"
	lastModified = "Last-Modified: " + modified
)

// All codings have the same Last-Modified, so that date does not tell which bytes a client holds.
func TestCompressedDownloadIsNotResumedByDate(t *testing.T) {
	for _, mode := range []string{"never", "if asked"} {
		for _, coding := range []string{"gzip", "zstd"} {
			synctest.Test(t, func(t *testing.T) {
				origin := &textOrigin{gzip: mode, fields: []string{lastModified, "Accept-Ranges: bytes"}}
				p := newSimulatedProxy(t, origin.serve, compressing)
				accept := "Accept-Encoding: " + coding
				for range 2 {
					if got := send(p, http.MethodGet, textURL, accept).Header().Get("Accept-Ranges"); got != "none" {
						t.Errorf("gzip %s: Accept-Ranges = %q in %s, want none", mode, got, coding)
					}
				}
				resume := []string{"Range: bytes=50-", "If-Range: " + modified}
				for _, target := range []string{textURL, textURL + "?miss"} {
					wantPage(t, send(p, http.MethodGet, target, append(resume, accept)...), "")
					got := send(p, http.MethodGet, target, resume...)
					if got.Body.String() != textPage[50:] || got.Header().Get("Accept-Ranges") != "bytes" {
						t.Errorf("gzip %s: resuming in identity returned %d %v, want 206", mode, got.Code, got.Header())
					}
				}
			})
		}
	}
}

func TestRangesHaveOneCoding(t *testing.T) {
	for _, control := range []string{"private", "max-age=60", "max-age=60, no-transform"} {
		for _, maxObject := range []int{50, 1 << 20} {
			synctest.Test(t, func(t *testing.T) {
				origin := &textOrigin{gzip: "if asked", fields: []string{"Cache-Control: " + control}}
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					if r.Header["Range"] == nil {
						origin.serve(w, r)
						return
					}
					http.ServeContent(w, r, "", time.Time{}, strings.NewReader(textPage))
				}, compressing, func(o *Options) { o.MaxObject = maxObject })
				for at := 0; at < 30; at += 10 {
					got := send(p, http.MethodGet, textURL, acceptsGzip, fmt.Sprintf("Range: bytes=%d-%d", at, at+9))
					if want := textPage[at : at+10]; got.Body.String() != want {
						t.Errorf("%s, limit %d: range at %d = %q, want %q", control, maxObject, at, got.Body, want)
					}
					send(p, http.MethodGet, textURL, acceptsGzip)
				}
				if strings.HasSuffix(control, "no-transform") { // a range must not take the place of the gzip variant
					wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
				}
			})
		}
	}
}

func TestHeadInAnotherCoding(t *testing.T) {
	for _, c := range []struct {
		fields  []string // of the response to HEAD
		fetches int64
	}{
		{[]string{lastModified}, 2},
		{[]string{lastModified, `Etag: W/"v1"`}, 2},
		{[]string{lastModified, `Etag: "v1-identity"`}, 2},
		{[]string{"Last-Modified: Sat, 02 Jan 1999 00:00:00 GMT"}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{gzip: "if asked", fields: []string{lastModified}}
			p := newSimulatedProxy(t, origin.serve, compressing)
			send(p, http.MethodGet, textURL, acceptsGzip)
			origin.fields = c.fields
			send(p, http.MethodHead, textURL, "Cache-Control: no-cache")
			wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
			if got := origin.fetches.Load(); got != c.fetches {
				t.Errorf("HEAD returned %q: got %d origin requests, want %d", c.fields, got, c.fetches)
			}
		})
	}
}

func TestRevalidatedGzipIsNotForEveryClient(t *testing.T) {
	for _, method := range []string{http.MethodGet, http.MethodHead} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{gzip: "if asked"}
			p := newSimulatedProxy(t, origin.serve, compressing)
			send(p, http.MethodGet, textURL, acceptsGzip)
			send(p, method, textURL, "Cache-Control: no-cache")
			head := p.cache.memory.get(cacheKey{"shop", textURL}).objects[0].Head
			restored := newSimulatedProxy(t, origin.serve).opts.Policy.Restore(head) // without compression
			if restored.Matches(http.Header{}) {
				t.Errorf("after %s, the gzip body matches a request without Accept-Encoding", method)
			}
		})
	}
}

func TestOnlyIfCachedWithUndecodableBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{gzip: "if asked"}
		p := newSimulatedProxy(t, origin.serve, compressing, func(o *Options) { o.MaxObject = len(textPage) - 1 })
		send(p, http.MethodGet, textURL, acceptsGzip)
		if got := send(p, http.MethodGet, textURL, "Cache-Control: only-if-cached").Code; got != 504 {
			t.Errorf("status = %d, want 504", got)
		}
		wantCounts(t, p, origin, 1, 0)
	})
}

func TestDecompressionHasItsOwnBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{gzip: "if asked"}
		p := newSimulatedProxy(t, origin.serve, compressing)
		send(p, http.MethodGet, textURL, acceptsGzip)
		p.replier.codecs.budget.AllowN(time.Now(), p.replier.codecs.budget.Burst())
		wantPage(t, send(p, http.MethodGet, textURL, "Accept-Encoding: zstd"), "")
		wantPage(t, send(p, http.MethodGet, textURL), "")
		wantCounts(t, p, origin, 1, 1)
	})
}

func TestCompressionWithRules(t *testing.T) {
	for _, c := range []struct {
		rule, origin, client string // the codings that the origin is asked for, and that the client gets
		fetches              int64
	}{
		{"set-request-headers: {Accept-Encoding: identity}", "identity", "zstd", 1},
		{"remove-request-headers: [Accept-Encoding]", "", "", 1},
		{"vary: [Accept-Encoding]", "gzip", "zstd", 1},
		{"vary: [X-Country]", "gzip", "zstd", 1},
		{"vary: [Cookie]", "gzip", "", 1},
		{"key-cookies: [currency]", "gzip", "zstd", 1},
		{"bypass: true", "gzip, deflate, br, zstd", "", 3},
		{"match: {status: 200}, bypass: true", "gzip", "", 3},
	} {
		t.Run(c.rule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				origin := &textOrigin{}
				p := newSimulatedProxy(t, origin.serve, compressing)
				setRules(t, p, "[{"+c.rule+"}]")
				for range 2 {
					wantPage(t, send(p, http.MethodGet, textURL, acceptsAll, "Cookie: currency=EUR"), c.client)
				}
				if got := origin.request.Load().Get("Accept-Encoding"); got != c.origin {
					t.Errorf("the origin got Accept-Encoding %q, want %s", got, cmp.Or(c.origin, "none"))
				}
				wantPage(t, send(p, http.MethodGet, textURL, "Cookie: currency=EUR"), "")
				if got := origin.fetches.Load(); got != c.fetches {
					t.Errorf("origin requests = %d, want %d", got, c.fetches)
				}
			})
		})
	}
}
