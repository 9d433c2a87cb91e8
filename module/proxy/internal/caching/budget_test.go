package caching

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/testkit"
)

// pausingClient calls pause before accepting each write.
type pausingClient struct {
	*httptest.ResponseRecorder
	pause func()
}

// Write implements io.Writer.
func (c *pausingClient) Write(p []byte) (int, error) {
	c.pause()
	return c.ResponseRecorder.Write(p)
}

func heap() int {
	runtime.GC()
	runtime.GC() // sync.Pool takes two cycles to drain
	var now runtime.MemStats
	runtime.ReadMemStats(&now)
	return int(now.HeapAlloc)
}

// With many clients stalled on large bodies, memory must stay bounded and other clients must still get complete
// responses.
func TestProxyBoundsMemoryOfSlowClients(t *testing.T) {
	testkit.Integration(t)
	const size, room, clients = 1 << 20, 8 << 20, 80
	body := make([]byte, size)
	for name, warm := range map[string]bool{"of bodies that arrive": false, "of bodies that are kept": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newLocalProxy(t, func(*http.Request) *http.Response {
					return localResponse(http.StatusOK, body, "Cache-Control: max-age=3600")
				}, func(o *Options) { o.MaxBytes, o.MaxObject, o.Buffers = room, size, budget.New(room*3/2) })
				before := heap()
				var served sync.WaitGroup
				goOn := make(chan struct{})
				for i := range clients {
					target := fmt.Sprint("http://shop.example/", i)
					if warm {
						send(p, http.MethodGet, target)
					}
					served.Go(func() {
						client := &pausingClient{httptest.NewRecorder(), func() { <-goOn }}
						defer func() { _ = recover() }() // http.ErrAbortHandler, if the body has been evicted
						p.ServeHTTP(client, httptest.NewRequest(http.MethodGet, target, nil))
					})
					synctest.Wait()
				}
				time.Sleep(time.Minute) // timers keep finished requests reachable until they fire
				// The bound covers the cache, the bodies being sent, and per-client buffers.
				if held, most := heap()-before, 2*room+clients*2*budget.Small; held > most {
					t.Errorf("%d clients hold %d MB, more than %d", clients, held>>20, most>>20)
				}
				hit := false
				for range 50 { // the admission policy requires repeated requests
					client := &pausingClient{httptest.NewRecorder(), sync.OnceFunc(func() {
						time.Sleep(time.Second) // let the whole body arrive
						runtime.GC()
					})}
					p.ServeHTTP(client, httptest.NewRequest(http.MethodGet, "http://shop.example/popular", nil))
					hit = hit || strings.Contains(client.Header().Get("Cache-Status"), "hit")
					if client.Body.Len() != size {
						t.Errorf("another client gets %d bytes of %d", client.Body.Len(), size)
					}
				}
				if !hit {
					t.Error("large objects are no longer cached")
				}
				close(goOn)
				served.Wait()
				time.Sleep(readTime)
				if used, _ := p.opts.Buffers.Stats(); used != 0 {
					t.Errorf("%d bytes are reserved after all clients have left, want 0", used)
				}
			})
		})
	}
}
