package caching

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"klatch/module/proxy/internal/httpcache"
)

const (
	textURL     = "http://shop.example/page"
	acceptsAll  = "Accept-Encoding: gzip, deflate, br, zstd"
	acceptsGzip = "Accept-Encoding: gzip"
)

var textPage = strings.Repeat("<p>Green tea, black tea and more.</p>\n", 100)

func compressing(o *Options) { o.Policy = httpcache.New(httpcache.Options{Compress: true}) }

func gzipped(text string) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.Bytes()
}

// decoded returns the body of a response without its content coding, after checking Content-Length.
func decoded(t *testing.T, reply *httptest.ResponseRecorder) string {
	t.Helper()
	body := reply.Body.Bytes()
	if length := reply.Header().Get("Content-Length"); length != "" && length != strconv.Itoa(len(body)) {
		t.Errorf("Content-Length = %s, want %d", length, len(body))
	}
	var err error
	switch reply.Header().Get("Content-Encoding") {
	case "gzip":
		var r *gzip.Reader
		if r, err = gzip.NewReader(bytes.NewReader(body)); err == nil {
			body, err = io.ReadAll(r)
		}
	case "zstd":
		r, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(8<<20))
		defer r.Close()
		body, err = r.DecodeAll(body, nil)
	}
	if err != nil {
		t.Errorf("decoding the body: %v", err)
	}
	return string(body)
}

// wantPage checks that a response is textPage in the given coding, which is empty for identity.
func wantPage(t *testing.T, reply *httptest.ResponseRecorder, coding string) {
	t.Helper()
	if got := reply.Header().Get("Content-Encoding"); got != coding || reply.Code != http.StatusOK {
		t.Errorf("got status %d in coding %q, want 200 in %q", reply.Code, got, coding)
	}
	if got := decoded(t, reply); got != textPage {
		t.Errorf("got %d bytes starting with %.20q, want the page", len(got), got)
	}
}

// textOrigin serves a page with the entity tag "v1".
type textOrigin struct {
	gzip    string   // "never" or "", "if asked", or "always"
	chunked bool     // omit Content-Length
	fields  []string // replace the default fields
	body    string   // default: textPage

	fetches atomic.Int64
	request atomic.Pointer[http.Header] // the latest
}

func (o *textOrigin) serve(w http.ResponseWriter, r *http.Request) {
	o.fetches.Add(1)
	o.request.Store(&r.Header)
	set(w.Header(), "Cache-Control: max-age=60", "Content-Type: text/html; charset=utf-8", `Etag: "v1"`)
	body := []byte(cmp.Or(o.body, textPage))
	if o.gzip == "if asked" {
		w.Header().Set("Vary", "Accept-Encoding")
	}
	if o.gzip == "always" || o.gzip == "if asked" && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		body = gzipped(string(body))
		w.Header().Set("Content-Encoding", "gzip")
	}
	for _, field := range o.fields {
		name, value, _ := strings.Cut(field, ": ")
		w.Header().Set(name, value)
	}
	if r.Header.Get("If-None-Match") == `"v1"` {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	if o.chunked {
		w.(http.Flusher).Flush()
	} else {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	}
	_, _ = w.Write(body)
}

func wantCounts(t *testing.T, p *testProxy, origin *textOrigin, fetches, conversions int) {
	t.Helper()
	if f, c := int(origin.fetches.Load()), int(p.replier.codecs.converted.Load()); f != fetches || c != conversions {
		t.Errorf("got %d fetches and %d conversions, want %d and %d", f, c, fetches, conversions)
	}
}

// Whichever client comes first and whatever the origin sends, one fetch serves every client in its own coding.
func TestCompressionMatrix(t *testing.T) {
	clients := [][2]string{ // a request field and the coding that it selects
		{"Accept: */*", ""}, {"Accept-Encoding: br", ""}, {"Accept-Encoding: deflate,x-gzip", "gzip"},
		{"Accept-Encoding: gzip, deflate, br", "gzip"}, {"Accept-Encoding: *", "gzip"},
		{"Accept-Encoding: zstd", "zstd"}, {"Accept-Encoding: gzip;q=0.5, zstd, identity;q=0", "zstd"},
	}
	for _, mode := range []string{"never", "if asked", "always"} {
		for _, chunked := range []bool{false, true} {
			t.Run(fmt.Sprintf("gzip %s, chunked %t", mode, chunked), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					origin := &textOrigin{gzip: mode, chunked: chunked}
					p := newSimulatedProxy(t, origin.serve, compressing)
					for first := range clients {
						tags := map[string]string{} // to coding
						for i := range clients {
							client := clients[(first+i)%len(clients)]
							tag := checkCoding(t, p, fmt.Sprint(textURL, first), client[0], client[1])
							if coding, seen := tags[tag]; seen && coding != client[1] {
								t.Errorf("codings %q and %q have the same ETag %s", coding, client[1], tag)
							}
							tags[tag] = client[1]
						}
						wantCounts(t, p, origin, first+1, 2*(first+1))
					}
				})
			})
		}
	}
}

// checkCoding checks GET, HEAD, conditional and range requests with a field, and returns the entity tag.
func checkCoding(t *testing.T, p *testProxy, target, field, coding string) string {
	t.Helper()
	full := send(p, http.MethodGet, target, field)
	wantPage(t, full, coding)
	tag := full.Header().Get("Etag")
	head := send(p, http.MethodHead, target, field)
	if got := head.Header(); got.Get("Content-Length") != strconv.Itoa(full.Body.Len()) || got.Get("Etag") != tag ||
		got.Get("Content-Encoding") != coding || head.Body.Len() != 0 {
		t.Errorf("%s: HEAD returned %v, want the fields of GET, %v", field, got, full.Header())
	}
	unchanged := send(p, http.MethodGet, target, field, "If-None-Match: "+tag)
	if got := unchanged.Header().Get("Etag"); unchanged.Code != http.StatusNotModified || got != tag {
		t.Errorf("%s: If-None-Match returned %d with ETag %s, want 304 with %s", field, unchanged.Code, got, tag)
	}
	part := send(p, http.MethodGet, target, field, "Range: bytes=3-11")
	if part.Body.String() != textPage[3:12] || part.Header()["Content-Encoding"] != nil {
		t.Errorf("%s: Range returned %q with %v, want %q", field, part.Body, part.Header(), textPage[3:12])
	}
	resumed := send(p, http.MethodGet, target, field, "Range: bytes=3-11", "If-Range: "+tag)
	if partial := resumed.Code == http.StatusPartialContent; partial != (coding == "") {
		t.Errorf("%s: If-Range returned %d, want 206 only for the tag of the identity coding", field, resumed.Code)
	}
	for _, reply := range []*httptest.ResponseRecorder{full, head, unchanged, part} {
		if got := strings.Join(reply.Header()["Vary"], ","); got != "Accept-Encoding" {
			t.Errorf("%s: Vary = %q in a %d, want Accept-Encoding", field, got, reply.Code)
		}
	}
	return tag
}

func TestCompressionHappensOnceForConcurrentClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{}
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			origin.serve(w, r)
		}, compressing)
		var clients sync.WaitGroup
		for i := range 100 {
			coding := []string{"gzip", "zstd"}[i%2]
			clients.Go(func() { wantPage(t, send(p, http.MethodGet, textURL, "Accept-Encoding: "+coding), coding) })
		}
		clients.Wait()
		wantCounts(t, p, origin, 1, 2)
	})
}

func TestCompressionLeavesResponsesAlone(t *testing.T) {
	random := make([]byte, 2000)
	_, _ = rand.Read(random)
	for name, c := range map[string]struct {
		origin  *textOrigin
		request string
	}{
		"private":              {origin: &textOrigin{fields: []string{"Cache-Control: private"}}},
		"sets a cookie":        {origin: &textOrigin{fields: []string{"Set-Cookie: id=1"}}},
		"varies by cookie":     {&textOrigin{fields: []string{"Vary: Cookie"}}, "Cookie: id=1"},
		"authorized":           {&textOrigin{}, "Authorization: Bearer 1"},
		"no-transform":         {origin: &textOrigin{fields: []string{"Cache-Control: max-age=60, No-Transform"}}},
		"request no-transform": {&textOrigin{}, "Cache-Control: no-transform"},
		"digest":               {origin: &textOrigin{fields: []string{"Content-Digest: sha-256=:AA==:"}}},
		"image":                {origin: &textOrigin{fields: []string{"Content-Type: image/png"}}},
		"event stream":         {origin: &textOrigin{fields: []string{"Content-Type: text/event-stream"}}},
		"brotli":               {origin: &textOrigin{fields: []string{"Content-Encoding: br"}}},
		"small":                {origin: &textOrigin{body: textPage[:1023]}},
		"incompressible":       {origin: &textOrigin{body: string(random)}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSimulatedProxy(t, c.origin.serve, compressing)
				for range 3 {
					reply := send(p, http.MethodGet, textURL, acceptsAll, cmp.Or(c.request, "Accept: */*"))
					if reply.Body.String() != cmp.Or(c.origin.body, textPage) || reply.Header().Get("Etag") != `"v1"` {
						t.Errorf("got %d bytes with %v, want the origin's response", reply.Body.Len(), reply.Header())
					}
				}
				if n := p.replier.codecs.converted.Load(); n > 1 {
					t.Errorf("got %d conversions, want at most 1", n)
				}
			})
		})
	}
}

func TestCompressionByOriginIsKept(t *testing.T) {
	for _, control := range []string{"private", "max-age=60, no-transform"} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{gzip: "if asked", fields: []string{"Cache-Control: " + control}}
			p := newSimulatedProxy(t, origin.serve, compressing)
			for range 2 {
				wantPage(t, send(p, http.MethodGet, textURL, acceptsAll), "gzip")
				wantPage(t, send(p, http.MethodGet, textURL), "")
			}
			send(p, http.MethodPost, textURL, acceptsAll)
			if got := "Accept-Encoding: " + origin.request.Load().Get("Accept-Encoding"); got != acceptsAll {
				t.Errorf("the origin got a POST with %q, want %q", got, acceptsAll)
			}
		})
	}
}

func TestCompressedMissKeepsFieldsForFirstClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{fields: []string{
			`Cache-Control: public, max-age=60, private="X-User"`, "Set-Cookie: id=1", "X-User: ann",
		}}
		p := newSimulatedProxy(t, origin.serve, compressing)
		for _, want := range []string{"id=1ann", ""} {
			reply := send(p, http.MethodGet, textURL, acceptsGzip)
			wantPage(t, reply, "gzip")
			if got := reply.Header().Get("Set-Cookie") + reply.Header().Get("X-User"); got != want {
				t.Errorf("private fields = %q, want %q", got, want)
			}
		}
	})
}

func TestCompressedBodyFollowsItsResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{}
		p := newSimulatedProxy(t, origin.serve, compressing)
		weight := func() int {
			p.cache.memory.entries.(interface{ CleanUp() }).CleanUp()
			return int(p.cache.memory.entries.WeightedSize())
		}
		send(p, http.MethodGet, textURL)
		before := weight()
		reply := send(p, http.MethodGet, textURL, acceptsGzip)
		if grown := weight() - before; grown < reply.Body.Len() {
			t.Errorf("the cache grew by %d bytes, want at least %d", grown, reply.Body.Len())
		}
		tag := reply.Header().Get("Etag")

		time.Sleep(2 * time.Minute)
		if got := send(p, http.MethodGet, textURL, acceptsGzip, "If-None-Match: "+tag).Code; got != 304 {
			t.Errorf("revalidation returned %d, want 304", got)
		}
		if got := origin.request.Load().Get("If-None-Match"); got != `"v1"` {
			t.Errorf(`the origin got If-None-Match %s, want "v1"`, got)
		}
		wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip, "Cache-Control: no-cache"), "gzip")
		wantCounts(t, p, origin, 3, 1)

		origin.body = textPage + "new"
		send(p, http.MethodPut, textURL, `If-Match: "v0", `+tag) // purges the URL
		if got := origin.request.Load().Get("If-Match"); got != `"v0", "v1"` {
			t.Errorf(`the origin got If-Match %s, want "v0", "v1"`, got)
		}
		if got := decoded(t, send(p, http.MethodGet, textURL, acceptsGzip)); got != origin.body {
			t.Errorf("got %d bytes after a purge, want the new page", len(got))
		}
	})
}

func TestCompressionFromPeerAndDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{gzip: "if asked", fields: []string{"Vary: Accept-Encoding, Accept-Language"}}
		nodes, _ := threeProxies(t, origin.serve, compressing)
		wantPage(t, send(nodes["n1"], http.MethodGet, textURL, acceptsAll), "gzip")
		wantPage(t, send(nodes["n2"], http.MethodGet, textURL), "")
		wantPage(t, send(nodes["n3"], http.MethodGet, textURL, "Accept-Encoding: zstd"), "zstd")
		wantCounts(t, nodes["n1"], origin, 1, 0)

		dir := t.TempDir()
		p := newSimulatedProxy(t, origin.serve, compressing, onDisk(dir, "store"))
		for range 2 {
			send(p, http.MethodGet, textURL, acceptsAll)
		}
		written(t, p)
		p.Close()
		p = newSimulatedProxy(t, origin.serve, compressing, onDisk(dir, "store"))
		wantPage(t, send(p, http.MethodGet, textURL), "")
		wantCounts(t, p, origin, 2, 1)
		p.Close()
		p = newSimulatedProxy(t, origin.serve, onDisk(dir, "store")) // compression has been disabled
		wantPage(t, send(p, http.MethodGet, textURL), "")
	})
}

func TestCompressionDoesNotHoldBackStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, func(w http.ResponseWriter, _ *http.Request) {
			cacheable(textPage[:2000])(w, nil)
			w.(http.Flusher).Flush()
			time.Sleep(10 * time.Second)
			_, _ = io.WriteString(w, textPage[2000:])
		}, compressing)
		request := httptest.NewRequest(http.MethodGet, textURL, nil)
		set(request.Header, acceptsGzip)
		start, reply := time.Now(), &firstWrite{ResponseRecorder: httptest.NewRecorder()}
		p.ServeHTTP(reply, request)
		wantPage(t, reply.ResponseRecorder, "")
		if waited, vary := reply.at.Sub(start), reply.Header().Get("Vary"); waited > streamWait || vary == "" {
			t.Errorf("got the first bytes after %v with Vary %q, want %v and Accept-Encoding", waited, vary, streamWait)
		}
		wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
	})
}

// firstWrite records the time of the first write.
type firstWrite struct {
	*httptest.ResponseRecorder
	at time.Time
}

func (w *firstWrite) Write(p []byte) (int, error) {
	if w.at.IsZero() {
		w.at = time.Now()
	}
	return w.ResponseRecorder.Write(p)
}

// If the stored gzip body is of no use to a client, the origin serves that client.
func TestUndecodableBodyIsLeftToOrigin(t *testing.T) {
	good := gzipped(textPage)
	bomb := gzipped(strings.Repeat("0", 100<<10))
	for name, body := range map[string][]byte{
		"too large":  bomb,
		"false size": append(bomb[:len(bomb)-4:len(bomb)-4], 10, 0, 0, 0),
		"corrupt":    append(good[:20:20], good[21:]...),
		"empty":      {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(time.Second)
					set(w.Header(), "Content-Type: text/html", "Vary: Accept-Encoding")
					if r.Header.Get("Accept-Encoding") != "gzip" {
						cacheable(textPage)(w, r)
						return
					}
					w.Header().Set("Content-Encoding", "gzip")
					cacheable(string(body))(w, r)
				}, compressing, func(o *Options) { o.MaxObject = 64 << 10 })
				var first sync.WaitGroup
				first.Go(func() { send(p, http.MethodGet, textURL, acceptsGzip) })
				synctest.Wait()
				wantPage(t, send(p, http.MethodGet, textURL), "") // joins the flight
				first.Wait()
				wantPage(t, send(p, http.MethodGet, textURL), "") // finds the stored response
			})
		})
	}
}

func TestBodyOnDiskIsNotConverted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := make([]byte, largeSize)
		_, _ = rand.Read(random)
		origin := &textOrigin{gzip: "if asked", body: string(random)}
		p := newSimulatedProxy(t, origin.serve, compressing, withLargeObjects(t.TempDir(), 1<<20))
		for _, field := range []string{acceptsAll, "Accept-Encoding: zstd", acceptsGzip} {
			reply := send(p, http.MethodGet, textURL, field)
			coding := reply.Header().Get("Content-Encoding")
			if decoded(t, reply) != origin.body || !strings.Contains(field, coding) {
				t.Errorf("%s: got %d bytes in coding %q, want the page", field, reply.Body.Len(), coding)
			}
		}
		wantCounts(t, p, origin, 2, 0)
	})
}

func TestCompressionIsDeferredOverBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := &textOrigin{}
		p := newSimulatedProxy(t, origin.serve, compressing)
		p.replier.codecs.budget.AllowN(time.Now(), p.replier.codecs.budget.Burst()-3*len(textPage))
		for i := range 10 {
			send(p, http.MethodGet, fmt.Sprint(textURL, "?", i), acceptsGzip)
		}
		wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "")
		wantCounts(t, p, origin, 11, 3)
		time.Sleep(time.Second)
		wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
	})
}

func TestZstdWindowSuitsBrowsers(t *testing.T) {
	var header zstd.Header
	err := header.Decode(new(codec).encodeZstd(make([]byte, 2*zstdWindow)))
	if err != nil || header.SingleSegment || header.WindowSize > 8_000_000 {
		t.Errorf("frame header = %+v, %v, want a window of at most 8 MB", header, err)
	}
}

func TestCompressedHitAllocatesNoMore(t *testing.T) {
	allocations := func(options ...func(*Options)) (n float64) {
		synctest.Test(t, func(t *testing.T) {
			p := newSimulatedProxy(t, (&textOrigin{}).serve, options...)
			request, w := httptest.NewRequest(http.MethodGet, textURL, nil), &discard{http.Header{}}
			set(request.Header, "Accept-Encoding: br, zstd;q=0.9")
			p.ServeHTTP(httptest.NewRecorder(), request)
			n = testing.AllocsPerRun(200, func() { p.ServeHTTP(w, request) })
		})
		return n
	}
	if got, want := allocations(compressing), allocations(); got > want {
		t.Errorf("a compressed hit makes %v allocations, want %v", got, want)
	}
}

// BenchmarkCompressedHit is like BenchmarkHit, for a browser and a compressed page.
func BenchmarkCompressedHit(b *testing.B) {
	for _, by := range []string{"proxy", "origin"} {
		b.Run("by "+by, func(b *testing.B) {
			origin, option := &textOrigin{}, compressing
			if by == "origin" {
				origin.gzip, option = "if asked", func(*Options) {}
			}
			p := newProxy(b, origin.serve, option)
			request, w := httptest.NewRequest(http.MethodGet, textURL, nil), &discard{http.Header{}}
			set(request.Header, acceptsAll)
			p.ServeHTTP(httptest.NewRecorder(), request)
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				p.ServeHTTP(w, request)
			}
		})
	}
}
