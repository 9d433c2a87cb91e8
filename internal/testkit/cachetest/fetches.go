package cachetest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// crowdSize is the number of concurrent requests per node.
const crowdSize = 20

// coldStampede (C1) checks that concurrent requests for an uncached response share one fetch, even if the initiating
// client disconnects.
func coldStampede(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	const path = "/c1"
	arrived, release := make(chan struct{}), make(chan struct{})
	var first sync.Once
	cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
		first.Do(func() { close(arrived) })
		<-release
		text("same", "Cache-Control: max-age=60")(w, r)
	})
	impatient, leave := context.WithCancel(t.Context())
	left := make(chan struct{})
	go func() {
		defer close(left)
		if r, err := c.send(impatient, 0, http.MethodGet, path); err == nil {
			t.Errorf("canceled request got %v, want an error", r)
		}
	}()
	c.within("the origin got the request", arrived)
	replies := c.crowd(crowdSize, http.MethodGet, path)
	leave()
	<-left
	close(release)
	for _, r := range replies() {
		if r.status != http.StatusOK || r.body != "same" {
			t.Errorf("got %v, want 200 same", r)
		}
	}
	if n := cluster.Origin.Fetches(path); n > len(cluster.Nodes()) {
		t.Errorf("origin fetches = %d, want at most one per node", n)
	} else {
		t.Logf("%d requests, %d to the origin", 3*crowdSize+1, n)
	}
}

// uncacheableStampede (C2) checks that concurrent requests for a personalized page never get each other's responses. In
// the first round a request may wait for one other; in the second, none may wait.
func uncacheableStampede(t *testing.T, cluster *Cluster) {
	for _, control := range []string{"private, no-store", "no-cache", "max-age=0"} {
		t.Run(control, func(t *testing.T) { unsharedStampede(t, cluster, control) })
	}
}

func unsharedStampede(t *testing.T, cluster *Cluster, control string) {
	c := newClient(t, cluster)
	path := "/c2/" + control[:2]
	all := crowdSize * len(cluster.Nodes())
	for round, freeFirst := range []bool{true, false} {
		var mu sync.Mutex
		seen, n := map[string]bool{}, 0
		together := make(chan struct{}) // closed once all requests have reached the origin
		cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			node := strings.Join(r.Header["Via"], "")
			waits := seen[node] || !freeFirst // in round one, each node's first request is not held
			seen[node] = true
			if n++; n == all {
				close(together)
			}
			body := fmt.Sprint("private ", round, " ", n)
			mu.Unlock()
			if waits {
				select {
				case <-together:
				case <-r.Context().Done():
				}
			}
			text(body, "Cache-Control: "+control, `Etag: "`+body+`"`)(w, r)
		})
		replies := c.crowd(crowdSize, http.MethodGet, path)
		c.within(fmt.Sprintf("all requests of round %d were at the origin", round+1), together)
		bodies := map[string]bool{}
		for _, r := range replies() {
			if r.status != http.StatusOK || bodies[r.body] {
				t.Errorf("round %d: a client got %v, which is for another client", round+1, r)
			}
			bodies[r.body] = true
		}
	}
}

// writeDuringFill (C3) checks that when a page is changed and purged during a fetch, all later requests get the new
// page.
func writeDuringFill(t *testing.T, cluster *Cluster) {
	for purger := range 2 {
		c := newClient(t, cluster)
		path := fmt.Sprint("/c3/", purger)
		arrived, release := make(chan struct{}), make(chan struct{})
		var changed atomic.Bool
		cluster.Origin.On(path, func(w http.ResponseWriter, r *http.Request) {
			if changed.Load() {
				text("new", "Cache-Control: max-age=60")(w, r)
				return
			}
			close(arrived)
			<-release
			text("old", "Cache-Control: max-age=60")(w, r)
		})
		early := make(chan reply)
		go func() {
			r, err := c.send(t.Context(), 0, http.MethodGet, path)
			if err != nil {
				t.Error(err)
			}
			early <- r
		}()
		c.within("the origin got the request", arrived)
		changed.Store(true)
		c.purge(purger, map[string]any{"urls": []string{"http://" + host + path}})
		check := func(when string) {
			c.everywhere(func(node int) {
				if r := c.get(node, path); r.body != "new" {
					t.Errorf("purged by node %d, %s: node %d returned %v", purger, when, node, r)
				}
			})
		}
		check("while the old page is being fetched")
		close(release)
		if r := <-early; r.status != http.StatusOK {
			t.Errorf("the request from before the purge got %v", r)
		}
		check("after that")
	}
}
