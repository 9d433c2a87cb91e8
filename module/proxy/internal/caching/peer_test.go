package caching

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Once one node has an object, its peers fetch it from that node rather than the origin.
func TestPeersServeCachedObject(t *testing.T) {
	for name, meanwhile := range map[string]func(nodes map[string]*testProxy){
		"at once": func(map[string]*testProxy) {},
		"after a quarter of an hour": func(nodes map[string]*testProxy) {
			for _, p := range nodes {
				p.opts.Now = func() time.Time { return time.Now().Add(15 * time.Minute) }
			}
		},
		"after another URL was purged": func(nodes map[string]*testProxy) {
			send(nodes["n1"], "PURGE", "http://shop.example/other")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var fetches atomic.Int64
				nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
					fetches.Add(1)
					w.Header().Set("Vary", "Accept-Encoding")
					cacheable(r.Header.Get("Accept-Encoding"))(w, r)
				})
				const urls = 10 // spread across all owners
				for _, node := range []string{"n1", "n2", "n3"} {
					for i := range urls {
						for _, encoding := range []string{"identity", "gzip"} {
							target := fmt.Sprint("http://shop.example/", i)
							got := send(nodes[node], http.MethodGet, target, "Accept-Encoding: "+encoding).Body.String()
							if got != encoding {
								t.Errorf("%s returned %q, want %q", node, got, encoding)
							}
						}
					}
					meanwhile(nodes)
				}
				if n := fetches.Load(); n != 2*urls {
					t.Errorf("fetches = %d, want %d", n, 2*urls)
				}
			})
		})
	}
}

// A node goes straight to the origin instead of waiting for a peer that is fetching a large object.
func TestPeersDoNotWaitForLargeObjects(t *testing.T) {
	for name, length := range map[string]int{"with a length": 2 * maxPeerObject, "without": -1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rest := make(chan struct{})
				nodes, _ := threeProxies(t, func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Cache-Control", "max-age=60")
					if length >= 0 {
						w.Header().Set("Content-Length", strconv.Itoa(length))
					}
					_, _ = w.Write(make([]byte, maxPeerObject+1))
					_ = http.NewResponseController(w).Flush()
					<-rest
					_, _ = w.Write(make([]byte, maxPeerObject-1))
				})
				const target = "http://shop.example/large"
				var requests sync.WaitGroup
				defer requests.Wait()
				defer close(rest)
				requests.Go(func() { send(nodes["n1"], http.MethodGet, target) })
				q := peerRequest{Tenant: "shop", Key: target}
				synctest.Wait() // n1 has the first part of the body
				began := time.Now()
				reply, err := nodes["n1"].peers.serveToPeer(t.Context(), q)
				if err != nil || reply.Kind != replyNothing {
					t.Errorf("serveToPeer = %d bytes, %v, want nothing", len(reply.Record), err)
				}
				if took := time.Since(began); took > bodyTime {
					t.Errorf("serveToPeer took %v, want at most %v", took, bodyTime)
				}
			})
		})
	}
}

// A peer that has missed a purge still offers its objects, so the requesting node must reject them.
func TestPurgedObjectFromLaggingPeerIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		content := "old"
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) { cacheable(content)(w, r) })
		nodes["n2"].opts.Purges = &fakePurges{} // receives no purges
		send(nodes["n2"], http.MethodGet, "http://shop.example/kept")
		send(nodes["n2"], http.MethodGet, "http://shop.example/purged")
		synctest.Wait()
		content = "new"
		send(nodes["n1"], "PURGE", "http://shop.example/purged")
		for path, want := range map[string]string{"/kept": "old", "/purged": "new"} {
			if got := send(nodes["n1"], http.MethodGet, "http://shop.example"+path).Body.String(); got != want {
				t.Errorf("GET %s = %q, want %q", path, got, want)
			}
		}
	})
}
