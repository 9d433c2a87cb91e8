package caching

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Every revalidation fails and serving stale is forbidden. The waiters on the first attempt share a second one; when
// that fails too, each goes to the origin itself.
func TestProxyCollapsesRetryAfterOriginError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		reply := make(chan struct{})
		p := newLocalProxy(t, func(r *http.Request) *http.Response {
			if r.Header.Get("If-None-Match") == "" {
				return localResponse(http.StatusOK, nil, "Cache-Control: max-age=60, must-revalidate", `Etag: "1"`)
			}
			asked.Add(1)
			<-reply
			return localResponse(http.StatusServiceUnavailable, nil)
		})
		const target, clients = "http://shop.example/", 10
		send(p, http.MethodGet, target)
		time.Sleep(2 * time.Minute) // the response becomes stale

		var requests sync.WaitGroup
		for range clients {
			requests.Go(func() {
				if got := send(p, http.MethodGet, target); got.Code != http.StatusServiceUnavailable {
					t.Errorf("status = %d, want 503", got.Code)
				}
			})
		}
		for _, want := range []int64{1, 2, clients} {
			synctest.Wait()
			if n := asked.Load(); n != want {
				t.Errorf("%d validations have reached the origin, want %d", n, want)
			}
			if want < clients {
				reply <- struct{}{}
			}
		}
		close(reply)
		requests.Wait()
	})
}
