package caching

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const originTime = time.Second

// longest sends one concurrent request per header value and returns the duration of the slowest.
func longest(t *testing.T, p *testProxy, name string, values ...string) time.Duration {
	t.Helper()
	var all sync.WaitGroup
	began := time.Now()
	for _, value := range values {
		all.Go(func() {
			if got := send(p, http.MethodGet, "http://shop.example/", name+": "+value).Body.String(); got != value {
				t.Errorf("the request with %s: %s gets %q", name, value, got)
			}
		})
	}
	all.Wait()
	return time.Since(began)
}

func numbered(text string, from, to int) (values []string) {
	for i := from; i < to; i++ {
		values = append(values, fmt.Sprint(text, i))
	}
	return values
}

// Every client needs a different variant, which the node cannot know until the first response arrives.
func TestProxyDoesNotSerializeVariants(t *testing.T) {
	for _, field := range []string{"Cookie", "Accept-Language"} {
		for _, control := range []string{"max-age=60", "public, no-cache"} {
			t.Run(field+" "+control, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					p := newLocalProxy(t, func(r *http.Request) *http.Response {
						time.Sleep(originTime)
						return localResponse(http.StatusOK, []byte(r.Header.Get(field)), "Cache-Control: "+control,
							"Vary: "+field, `ETag: "`+r.Header.Get(field)+`"`)
					})
					if field == "Cookie" {
						setRules(t, p, "[vary: Cookie]") // or these responses would not be stored
					}
					if took := longest(t, p, field, numbered("a=", 0, 40)...); took > 2*originTime {
						t.Errorf("the first clients wait up to %s", took)
					}
					if took := longest(t, p, field, numbered("a=", 20, 60)...); took > originTime {
						t.Errorf("when the node knows Vary, clients wait up to %s", took)
					}
					time.Sleep(2 * time.Minute) // all responses are stale now
					if took := longest(t, p, field, numbered("a=", 0, 60)...); took > originTime {
						t.Errorf("when all variants are stale, clients wait up to %s", took)
					}
				})
			})
		}
	}
}

// Requests with credentials do not wait for a response that only anonymous requests can use.
func TestProxyDoesNotSerializeRequestsWithCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newLocalProxy(t, func(r *http.Request) *http.Response {
			time.Sleep(originTime)
			return localResponse(http.StatusOK, []byte(r.Header.Get("Cookie")),
				"Last-Modified: Thu, 01 Jan 1998 00:00:00 GMT")
		})
		var anonymous sync.WaitGroup
		anonymous.Go(func() { send(p, http.MethodGet, "http://shop.example/") })
		synctest.Wait()
		if took := longest(t, p, "Cookie", numbered("a=", 0, 40)...); took > 2*originTime {
			t.Errorf("users wait up to %s", took)
		}
		anonymous.Wait()
	})
}

// Requests for the same variant are still collapsed.
func TestProxyCollapsesPerVariant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		p := newLocalProxy(t, func(r *http.Request) *http.Response {
			fetches.Add(1)
			time.Sleep(originTime)
			return localResponse(http.StatusOK, []byte(r.Header.Get("Accept-Language")), "Cache-Control: max-age=60",
				"Vary: Accept-Language")
		})
		var languages []string
		for range 10 {
			languages = append(languages, "de", "en", "fr")
		}
		for range 2 {
			fetches.Store(0)
			longest(t, p, "Accept-Language", languages...)
			if n := fetches.Load(); n != 3 {
				t.Errorf("%d fetches of three variants, want 3", n)
			}
			time.Sleep(2 * time.Minute) // all responses are stale now
		}
	})
}

// slowBody delivers one chunk every 100 ms.
type slowBody struct{ parts, size int }

func (b *slowBody) Read(p []byte) (int, error) {
	if b.parts--; b.parts < 0 {
		return 0, io.EOF
	}
	time.Sleep(100 * time.Millisecond)
	return min(b.size, len(p)), nil
}

// A peer's fetch that is too large or too slow to share must not noticeably delay the first byte on another node.
func TestPeersDoNotWaitForUnshareableFetch(t *testing.T) {
	for name, body := range map[string]slowBody{"large": {parts: 30, size: 10 << 10}, "slow": {parts: 20, size: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes := map[string]*testProxy{}
				var muted atomic.Pointer[string]
				for _, name := range []string{"n1", "n2"} {
					nodes[name] = newLocalProxy(t, func(*http.Request) *http.Response {
						response := localResponse(http.StatusOK, nil, "Cache-Control: max-age=60")
						arriving := body
						response.ContentLength, response.Body = -1, io.NopCloser(&arriving)
						return response
					}, func(o *Options) { o.Node, o.Peers = name, &fakePeers{nodes, &muted} })
				}
				var requests sync.WaitGroup
				defer requests.Wait()
				requests.Go(func() { send(nodes["n1"], http.MethodGet, "http://shop.example/") })
				synctest.Wait()
				began := time.Now()
				first := &firstByte{nullWriter: nullWriter{}}
				request, err := http.NewRequest(http.MethodGet, "http://shop.example/", nil)
				if err != nil {
					t.Fatal(err)
				}
				nodes["n2"].ServeHTTP(first, request)
				if took := first.at.Sub(began); took > 300*time.Millisecond {
					t.Errorf("time to first byte on n2 = %s, want at most 300ms", took)
				}
			})
		})
	}
}

// firstByte is an http.ResponseWriter that records the time of the first write.
type firstByte struct {
	nullWriter
	at time.Time
}

func (f *firstByte) Write(p []byte) (int, error) {
	if f.at.IsZero() {
		f.at = time.Now()
	}
	return len(p), nil
}
