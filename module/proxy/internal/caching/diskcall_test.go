package caching

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestProxySkipsHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var version atomic.Int64
		recovered := make(chan struct{})
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			cacheable(fmt.Sprint(version.Add(1)))(w, r)
		}, onDisk(t.TempDir(), "store"), func(o *Options) {
			o.StoreID = func(context.Context) (string, error) { // precedes every disk access, and hangs like one
				<-recovered
				return "store", nil
			}
		})
		time.AfterFunc(time.Hour, func() { close(recovered) })
		began := time.Now()
		for i := range maxOverdue {
			for _, field := range []string{"Accept: */*", "Cache-Control: no-cache"} { // a lookup and a removal
				if reply := send(p, http.MethodGet, fmt.Sprint("http://shop.example/", i), field); reply.Code != 200 {
					t.Errorf("status = %d, want 200", reply.Code)
				}
			}
		}
		if took := time.Since(began); took != maxOverdue*diskTimeout {
			t.Errorf("the requests took %v, want %v", took, maxOverdue*diskTimeout)
		}
		<-recovered
		synctest.Wait()
		if n := p.cache.disk.overdue.Load(); n != 0 {
			t.Errorf("%d calls are overdue after the recovery, want 0", n)
		}
	})
}
