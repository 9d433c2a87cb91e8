package caching

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"klatch/cluster"
)

// Whichever node fetched the pages and whichever restarts, pages that are still on some node do not reach the origin.
func TestPeersServeObjectsAfterRestart(t *testing.T) {
	for _, c := range []struct {
		warm           []string // the first holds the leases
		restarts, asks string
	}{
		{[]string{"n2"}, "n1", "n1"},
		{[]string{"n2"}, "n1", "n3"},
		{[]string{"n1", "n2"}, "n1", "n1"},
		{[]string{"n1", "n2"}, "n1", "n3"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var fetches atomic.Int64
			origin := func(w http.ResponseWriter, r *http.Request) {
				fetches.Add(1)
				w.Header().Set("Vary", "Accept-Language")
				cacheable(r.URL.Path+r.Header.Get("Accept-Language"))(w, r)
			}
			nodes, _ := threeProxies(t, origin)
			browse := func(node string) {
				for i := range 60 {
					path, language := fmt.Sprint("/", i/2), []string{"de", "en"}[i%2]
					reply := send(nodes[node], http.MethodGet, "http://shop.example"+path, "Accept-Language: "+language)
					if reply.Body.String() != path+language {
						t.Errorf("%s returned %q, want %q", node, reply.Body, path+language)
					}
				}
			}
			for _, node := range c.warm {
				browse(node)
			}
			old := nodes[c.restarts].opts
			nodes[c.restarts] = newSimulatedProxy(t, origin, func(o *Options) { *o = old })
			fetches.Store(0)
			if browse(c.asks); fetches.Load() != 0 {
				t.Errorf("%+v: %d of 60 pages came from the origin, want 0", c, fetches.Load())
			}
			send(nodes["n2"], "PURGE", "http://shop.example/0")
			nodes[c.asks] = newSimulatedProxy(t, origin, func(o *Options) { *o = nodes[c.asks].opts })
			if browse(c.asks); fetches.Load() != 2 {
				t.Errorf("%+v: %d fetches after a purge of two variants, want 2", c, fetches.Load())
			}
		})
	}
}

// searchedPeers counts searches, and reports a settable incarnation for every member.
type searchedPeers struct {
	cluster.Peers
	incarnation, searches atomic.Uint64
}

func (s *searchedPeers) Members() []cluster.Member {
	members := s.Peers.Members()
	for i := range members {
		members[i].Incarnation = s.incarnation.Load()
	}
	return members
}

func (s *searchedPeers) Invoke(ctx context.Context, node string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	if m.Name == searchMethod.Name {
		s.searches.Add(1)
	}
	return s.Peers.Invoke(ctx, node, m, body)
}

func TestPeersAreSearchedOnlyAfterChangeOfMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := threeProxies(t, cacheable("x"))
		peers := &searchedPeers{Peers: nodes["n1"].opts.Peers}
		nodes["n1"].opts.Peers = peers
		for round := range 2 {
			peers.incarnation.Add(1)
			for i := range maxFruitless + 10 {
				send(nodes["n1"], http.MethodGet, fmt.Sprint("http://shop.example/", round, "/", i))
			}
			if n := peers.searches.Swap(0); n != 2*maxFruitless {
				t.Errorf("round %d: %d calls, want %d", round, n, 2*maxFruitless)
			}
		}
	})
}
