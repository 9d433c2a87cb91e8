package caching

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/rules"
)

// explain is like send, but only explains the request.
func explain(p *testProxy, method, target string, fields ...string) inspect.CacheReport {
	request := httptest.NewRequest(method, target, nil)
	request.RemoteAddr = "127.0.0.1:1"
	set(request.Header, fields...)
	return p.Explain(request, p.siteOf(request))
}

// Each of a random series of requests is explained and then sent.
func TestExplainPredictsServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		p := newLocalProxy(t, func(r *http.Request) *http.Response {
			fetches.Add(1)
			return localResponse(http.StatusOK, []byte("tea"), "Etag: \"1\"", map[string]string{
				"/a": "Cache-Control: max-age=60", "/b": "Cache-Control: max-age=9, stale-while-revalidate=30",
				"/cart": "Cache-Control: max-age=60", "/private": "Cache-Control: private",
				"/v": "Vary: Accept-Language",
			}[r.URL.Path])
		}, onDisk(t.TempDir(), "store"))
		var err error
		p.siteOf(nil).Rules, err = rules.Parse([]byte(`[{ignore-query: gclid}, {match: {path: /cart}, bypass: true},
 {match: {path: /v}, ttl: 20s}]`))
		if err != nil {
			t.Fatal(err)
		}
		random, seen := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
		pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
		for range 600 {
			method := pick("GET", "GET", "GET", "GET", "GET", "GET", "GET", "GET", "HEAD", "POST", "PURGE")
			target := pick("/a", "/a?gclid=1", "/x/../a", "/b", "/cart", "/private", "/v", "/..;/a")
			field := pick("A: 1", "A: 1", "A: 1", "Accept-Language: de", "Cookie: a=1", "Authorization: x",
				"Cache-Control: no-cache", "Cache-Control: only-if-cached")
			if time.Sleep(time.Second); random.IntN(40) == 0 {
				p.cache.memory.entries.InvalidateAll()
			}
			before := fetches.Load()
			report := explain(p, method, target, field)
			if synctest.Wait(); fetches.Load() != before {
				t.Fatalf("Explain(%s %s) contacted the origin", method, target)
			}
			status := send(p, method, target, field).Header().Get("Cache-Status")
			written(t, p)
			has := func(text string) bool { return strings.Contains(status, text) }
			got := inspect.Miss
			switch fetched := fetches.Load() != before; {
			case has("; hit") || !fetched && has("fwd=") && !strings.HasSuffix(field, "only-if-cached"):
				got = inspect.Hit
			case !fetched:
				got = inspect.Local
			case has("fwd=method") || has("fwd=bypass"):
				got = inspect.Bypass
			case has("fwd=stale") || has("fwd=request"):
				got = inspect.Revalidate
			}
			if seen[report.Reason] = true; report.Outcome != got {
				t.Fatalf("%s %s with %s: Cache-Status = %q, Explain() = %+v", method, target, field, status, report)
			}
		}
		if len(seen) < 12 {
			t.Errorf("the requests covered only the reasons %v", seen)
		}
	})
}

func TestEventStreamIsTheReasonForNotStoring(t *testing.T) {
	for _, control := range []string{"", "no-cache", "max-age=60"} {
		p := newLocalProxy(t, func(*http.Request) *http.Response {
			response := localResponse(200, nil, "Content-Type: text/event-stream", "Cache-Control: "+control)
			response.ContentLength = -1
			return response
		})
		send(p, http.MethodGet, "/events")
		if n := explain(p, http.MethodGet, "/events").NotStored; len(n) != 1 || n[0].Code != "event-stream" {
			t.Errorf("%q: NotStored = %+v, want the reason event-stream", control, n)
		}
	}
}

func TestExplainTellsWhyAResponseWasNotStored(t *testing.T) {
	for code, fields := range map[string][]string{
		"private":     {"Cache-Control: private"},
		"no-store":    {"Cache-Control: no-store"},
		"set-cookie":  {"Cache-Control: max-age=60", "Set-Cookie: sid=hunter2; Path=/", "Set-Cookie: hunter2"},
		"vary-any":    {"Cache-Control: max-age=60", "Vary: *"},
		"credentials": {"Last-Modified: Mon, 01 Jan 1990 00:00:00 GMT"},
		"stale":       {"Cache-Control: public, max-age=0"},
		"too-large":   {"Cache-Control: max-age=60"},
		"no-lifetime": {"Cache-Control: public"},
		"no-cache":    {"Cache-Control: public, no-cache"},
	} {
		synctest.Test(t, func(t *testing.T) {
			body := make([]byte, 2<<10)
			p := newLocalProxy(t, func(*http.Request) *http.Response { return localResponse(200, body, fields...) },
				func(o *Options) { o.MaxObject = 1 << 10 })
			send(p, http.MethodGet, "/tea", "Cookie: sid=hunter2")
			report := explain(p, http.MethodGet, "/tea", "Cookie: other=1")
			if n := report.NotStored; len(n) != 1 || !n[0].Selected || n[0].Reason != notStoredReasons[code] {
				t.Errorf("NotStored = %+v, want the reason %s", n, code)
			}
			if n := explain(p, http.MethodGet, "/tea").NotStored; len(n) != 1 || n[0].Selected {
				t.Errorf("%s: without a cookie, NotStored = %+v, want a reason for other requests", code, n)
			}

			body, fields = nil, []string{"Cache-Control: max-age=60", "Vary: Cookie"}
			send(p, http.MethodGet, "/tea", "Cookie: sid=hunter2")
			later := explain(p, http.MethodGet, "/tea", "Cookie: other=1")
			if len(later.NotStored) != 0 || len(later.Entries) != 1 || later.Entries[0].Selected {
				t.Errorf("%s: once stored, Explain() = %+v, want only another user's variant", code, later)
			}
			if text, _ := json.Marshal([]any{report, later}); strings.Contains(string(text), "hunter2") {
				t.Errorf("%s: the reports show another user's cookie: %s", code, text)
			}
		})
	}
}

func TestNoteStorageIsCheapAndKeepsKeysApart(t *testing.T) {
	now := time.Now()
	p := newLocalProxy(t, nil, func(o *Options) { o.Now = func() time.Time { return now } })
	m, response := &miss{}, localResponse(200, nil, "Cache-Control: private")
	for i := range 3 * len(p.cache.notStored) {
		m.key = cacheKey{"shop", fmt.Sprint("http://a/", i)}
		p.cache.noteStorage(m, response, "private")
	}
	if found := p.cache.notStored.find(cacheKey{"blog", m.key.url}, httpcache.Anonymous); found != nil {
		t.Errorf("another tenant finds %+v, want nothing", found)
	}
	if n := testing.AllocsPerRun(100, func() { p.cache.noteStorage(m, response, "private") }); n != 0 {
		t.Errorf("repeating a note allocates %v times, want 0", n)
	}
}
