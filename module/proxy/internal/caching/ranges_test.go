package caching

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const videoURL = "http://shop.example/video"

// fileOrigin is an origin that serves one file with http.ServeContent. It produces a body only as that is read.
type fileOrigin struct {
	content []byte
	etag    string
	control string        // Cache-Control; default: an hour
	chunked bool          // omit Content-Length
	pause   time.Duration // before each write of at most 32 KiB

	fetches, sent atomic.Int64
	handlers      sync.WaitGroup
}

func newFileOrigin(size int) *fileOrigin {
	o := &fileOrigin{content: make([]byte, size)}
	o.change(1)
	return o
}

// change replaces the content with another version, in which no two blocks are alike.
func (o *fileOrigin) change(version byte) {
	o.etag = fmt.Sprintf(`"v%d"`, version)
	_, _ = rand.NewChaCha8([32]byte{version}).Read(o.content[:min(len(o.content), 65521)])
	for n := 65521; n < len(o.content); n *= 2 { // a prime period
		copy(o.content[n:], o.content[:n])
	}
}

// ServeHTTP implements http.Handler.
func (o *fileOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	set(w.Header(), "Content-Type: text/plain", "Etag: "+o.etag, "Cache-Control: "+cmp.Or(o.control, "max-age=3600"))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(o.content))
}

// proxy returns a proxy in front of o. Call it in a synctest bubble.
func (o *fileOrigin) proxy(t *testing.T, options ...func(*Options)) *testProxy {
	t.Cleanup(o.handlers.Wait)
	return newLocalProxy(t, func(r *http.Request) *http.Response {
		o.fetches.Add(1)
		body, pipe := io.Pipe()
		w := &pipedResponse{o, r, pipe, http.Header{}, make(chan int, 1)}
		o.handlers.Go(func() {
			o.ServeHTTP(w, r)
			pipe.Close()
		})
		response := &http.Response{StatusCode: <-w.status, Header: w.header, Body: body, ContentLength: -1}
		if o.chunked {
			w.header.Del("Content-Length")
		}
		_, _ = fmt.Sscan(w.header.Get("Content-Length"), &response.ContentLength)
		return response
	}, options...)
}

// settle waits until all of o's responses have ended and the proxy is idle.
func (o *fileOrigin) settle() {
	o.handlers.Wait()
	synctest.Wait()
}

// pipedResponse is the http.ResponseWriter of a fileOrigin.
type pipedResponse struct {
	origin  *fileOrigin
	request *http.Request
	pipe    *io.PipeWriter
	header  http.Header
	status  chan int
}

func (w *pipedResponse) Header() http.Header    { return w.header }
func (w *pipedResponse) WriteHeader(status int) { w.status <- status }

func (w *pipedResponse) Write(p []byte) (int, error) {
	time.Sleep(w.origin.pause)
	if w.request.Context().Err() != nil {
		w.pipe.CloseWithError(io.ErrUnexpectedEOF)
	}
	n, err := w.pipe.Write(p)
	w.origin.sent.Add(int64(n))
	return n, err
}

// partsOf returns the status of a response, followed by the Content-Range, type and content of each of its parts.
func partsOf(r *httptest.ResponseRecorder) []string {
	parts := []string{fmt.Sprint(r.Code)}
	if r.Code != http.StatusOK && r.Code != http.StatusPartialContent {
		return append(parts, r.Header().Get("Content-Range"))
	}
	if length := r.Header().Get("Content-Length"); length != "" && length != fmt.Sprint(r.Body.Len()) {
		return append(parts, fmt.Sprintf("%d of %s bytes", r.Body.Len(), length))
	}
	kind, parameters, _ := mime.ParseMediaType(r.Header().Get("Content-Type"))
	if kind != "multipart/byteranges" {
		return append(parts, r.Header().Get("Content-Range"), kind, r.Body.String())
	}
	for reader := multipart.NewReader(r.Body, parameters["boundary"]); ; {
		part, err := reader.NextPart()
		if err != nil {
			return append(parts, err.Error())
		}
		content, err := io.ReadAll(part)
		parts = append(parts, part.Header.Get("Content-Range"), part.Header.Get("Content-Type"), string(content),
			fmt.Sprint(err))
	}
}

// check sends a request through p, compares the response with that of the origin itself, and returns its Cache-Status.
func (o *fileOrigin) check(t *testing.T, p *testProxy, target string, fields ...string) string {
	t.Helper()
	model, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, target, nil)
	set(request.Header, fields...)
	o.ServeHTTP(model, request)
	response := send(p, http.MethodGet, target, fields...)
	if got, want := partsOf(response), partsOf(model); !slices.Equal(got, want) {
		t.Errorf("GET %s with %q = %.30q, want %.30q", target, fields, got, want)
	}
	return response.Header().Get("Cache-Status")
}

func (o *fileOrigin) wantFetches(t *testing.T, want int64) {
	t.Helper()
	if got := o.fetches.Load(); got != want {
		t.Errorf("origin requests = %d, want %d", got, want)
	}
}

// randomRanges returns the fields of a range request for a body of the given size.
func randomRanges(random *rand.Rand, size int) []string {
	position := func() int { // often at the edge of a chunk or of the body
		at := random.IntN(size)
		return max([]int{at, at &^ 0x7fff, size}[random.IntN(3)]-random.IntN(2), 0)
	}
	var specs []string
	for range []int{1, 1, 2, 3}[random.IntN(4)] {
		first := position()
		specs = append(specs, []string{
			"0-", fmt.Sprint(first, "-"), fmt.Sprint("-", first+1), fmt.Sprint(first, "-", first),
			fmt.Sprint(first, "-", first+random.IntN(size/4+1)), fmt.Sprint(size+first, "-"),
		}[random.IntN(6)])
	}
	return append([][]string{
		nil, nil, nil, {`If-Range: "v1"`}, {`If-Range: "v0"`}, {`If-None-Match: "v1"`}, {`If-None-Match: "v0"`},
	}[random.IntN(7)], "Range: bytes="+strings.Join(specs, ","))
}

// withMaxObject returns an option that limits the cached bodies to the given size.
func withMaxObject(bytes int) func(*Options) {
	return func(o *Options) { o.MaxObject = bytes }
}

func TestRangesMatchServeContent(t *testing.T) {
	for name, c := range map[string]struct {
		size           int
		control        string
		chunked, cache bool
	}{
		"tiny":           {size: 10, cache: true},
		"memory":         {size: 100_000, cache: true},
		"unknown length": {size: 100_000, chunked: true, cache: true},
		"large":          {size: 150_000, cache: true},
		"private":        {size: 100_000, control: "private"},
		"too large":      {size: 300_000},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				origin, random := newFileOrigin(c.size), rand.New(rand.NewPCG(1, uint64(c.size)))
				origin.control, origin.chunked, origin.pause = c.control, c.chunked, 10*time.Millisecond
				p := origin.proxy(t, withMaxObject(256<<10))
				for round := range int64(12) {
					target := fmt.Sprint(videoURL, round)
					var clients sync.WaitGroup
					for range 6 { // before, during and after the fetch
						fields, delay := randomRanges(random, c.size), time.Duration(random.IntN(70))*time.Millisecond
						clients.Go(func() {
							time.Sleep(delay)
							origin.check(t, p, target, fields...)
						})
					}
					clients.Wait()
					origin.settle()
					if status := origin.check(t, p, target); c.cache != strings.Contains(status, "hit") {
						t.Errorf("Cache-Status after the ranges = %s, want a hit: %t", status, c.cache)
					}
					if c.cache {
						origin.wantFetches(t, round+1)
					}
				}
			})
		})
	}
}

func TestRangeIsServedWhileBodyArrives(t *testing.T) {
	const size = nearBytes + 1<<20
	synctest.Test(t, func(t *testing.T) {
		origin := newFileOrigin(size)
		origin.pause = 100 * time.Millisecond // 16 s in total
		p := origin.proxy(t, withMaxObject(size))
		for _, c := range []struct {
			ranges  string
			within  time.Duration
			fetches int64
		}{
			{"-100", seekTime + origin.pause, 2}, // starts the fetch, but cannot wait for it
			{"0-99", 0, 2},
			{"-100", seekTime + origin.pause, 3},
			{"500000-500099", time.Second, 3},
		} {
			start := time.Now()
			origin.check(t, p, videoURL, "Range: bytes="+c.ranges)
			if took := time.Since(start); took > c.within {
				t.Errorf("range %s took %v, want at most %v", c.ranges, took, c.within)
			}
			origin.wantFetches(t, c.fetches)
		}
		origin.settle()
		origin.check(t, p, videoURL, "Range: bytes=-100")
		origin.wantFetches(t, 3)
	})
}

func TestRangeOfUncacheableResponseSkipsBody(t *testing.T) {
	for _, control := range []string{"no-store", "max-age=60"} { // the latter is too large
		for ranges, fetches := range map[string]int64{"0-0": 10, "-1": 11} {
			synctest.Test(t, func(t *testing.T) {
				origin := newFileOrigin(2 << 20)
				origin.control = control
				p := origin.proxy(t, withMaxObject(1<<20))
				for range 10 {
					origin.check(t, p, videoURL, "Range: bytes="+ranges)
				}
				origin.settle()
				origin.wantFetches(t, fetches)
				if sent := origin.sent.Load(); sent > 10 {
					t.Errorf("%s, range %s: downloaded %d bytes, want at most 10", control, ranges, sent)
				}
			})
		}
	}
}

func TestRangeDoesNotSharePrivateResponse(t *testing.T) {
	for _, size := range []int{1000, 200_000} {
		for _, control := range []string{"private, max-age=60", "max-age=60", "public, max-age=60"} {
			synctest.Test(t, func(t *testing.T) {
				public := strings.HasPrefix(control, "public")
				p := newLocalProxy(t, func(r *http.Request) *http.Response {
					time.Sleep(time.Second)
					user := r.Header.Get("X-Account")
					return localResponse(http.StatusOK, bytes.Repeat([]byte(user), size),
						"Cache-Control: "+control, "Set-Cookie: user="+user)
				}, withMaxObject(256<<10))
				var clients sync.WaitGroup
				for i, user := range []string{"a", "b", "c"} {
					clients.Go(func() {
						time.Sleep(time.Duration(i*i) * time.Second / 2)
						r := send(p, http.MethodGet, videoURL, "X-Account: "+user, "Range: bytes=5-5")
						got, want := r.Body.String()[:1]+" "+r.Header().Get("Set-Cookie"), user+" user="+user
						if public && i > 0 {
							want = "a "
						}
						if got != want {
							t.Errorf("%d bytes, %s: body and cookie = %q, want %q", size, control, got, want)
						}
					})
				}
				clients.Wait()
			})
		}
	}
}

func TestOpenRangeOfUncacheableStreamIsFetchedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := newFileOrigin(1000)
		origin.control, origin.chunked = "no-store", true
		got := send(origin.proxy(t), http.MethodGet, videoURL, "Range: bytes=0-")
		if got.Code != http.StatusOK || !bytes.Equal(got.Body.Bytes(), origin.content) {
			t.Errorf("got status %d with %d bytes, want 200 with the whole body", got.Code, got.Body.Len())
		}
		origin.wantFetches(t, 1)
	})
}
