package caching

import (
	"io"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Once one client discovers that a fresh page has changed, no node may serve the old one from memory, disk or a peer.
func TestProxyRemovesOutdatedPageEverywhere(t *testing.T) {
	const target = "http://shop.example/page"
	for _, test := range []struct {
		about, method string
		changed       func(w http.ResponseWriter, r *http.Request) // the response that reveals the change
	}{
		{"HEAD with another entity tag", http.MethodHead, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: max-age=600", `ETag: "2"`)
		}},
		{"HEAD with a lifetime that has ended", http.MethodHead, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: max-age=0", `ETag: "1"`)
		}},
		{"GET with another page", http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: max-age=600", `ETag: "2"`)
			_, _ = io.WriteString(w, "new")
		}},
		{"GET with another page without a tag", http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: max-age=600", "Vary: Accept-Language")
			_, _ = io.WriteString(w, "new")
		}},
		{"GET with a page that may not be stored", http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: no-store")
		}},
		{"GET after the page was deleted", http.MethodGet, http.NotFound},
		{"304 that forbids to store the page", http.MethodGet, func(w http.ResponseWriter, _ *http.Request) {
			set(w.Header(), "Cache-Control: no-store", `ETag: "1"`)
			w.WriteHeader(http.StatusNotModified)
		}},
		{"304 for another page", http.MethodGet, func(w http.ResponseWriter, r *http.Request) {
			set(w.Header(), "Cache-Control: max-age=600", `ETag: "2"`)
			if r.Header.Get("If-None-Match") != "" {
				w.WriteHeader(http.StatusNotModified)
				return
			}
			_, _ = io.WriteString(w, "new")
		}},
	} {
		t.Run(test.about, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reply atomic.Pointer[http.HandlerFunc]
				use := func(handler http.HandlerFunc) { reply.Store(&handler) }
				origin := func(w http.ResponseWriter, r *http.Request) { (*reply.Load())(w, r) }
				page := func(body, tag string) http.HandlerFunc {
					return func(w http.ResponseWriter, _ *http.Request) {
						set(w.Header(), "Cache-Control: max-age=600", "ETag: "+tag)
						_, _ = io.WriteString(w, body)
					}
				}
				dir := t.TempDir()
				disk := func(o *Options) { onDisk(filepath.Join(dir, o.Node), "store")(o) }
				nodes, _ := threeProxies(t, origin, disk)
				use(page("old", `"1"`))
				for _, p := range nodes {
					for range 2 {
						send(p, http.MethodGet, target)
					}
					if n := written(t, p); n != 1 {
						t.Fatalf("%d pages are on the disk, want 1", n)
					}
				}
				use(test.changed)
				send(nodes["n1"], test.method, target, "Cache-Control: no-cache")
				use(page("new", `"2"`))

				for name, p := range nodes {
					if got := send(p, http.MethodGet, target).Body.String(); got != "new" {
						t.Errorf("%s returned %q, want new", name, got)
					}
				}
				for name, p := range nodes {
					p.Close()
					restarted := newSimulatedProxy(t, origin, func(o *Options) { o.Node = name }, disk)
					if got := send(restarted, http.MethodGet, target).Body.String(); got != "new" {
						t.Errorf("after its restart, %s returned %q, want new", name, got)
					}
				}
			})
		})
	}
}

// Reloading an unchanged page does not evict it from other nodes.
func TestProxyKeepsUnchangedPageOnReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fetches atomic.Int64
		nodes, _ := threeProxies(t, func(w http.ResponseWriter, r *http.Request) {
			fetches.Add(1)
			cacheable("page")(w, r)
		})
		for range 3 {
			for _, p := range nodes {
				send(p, http.MethodGet, "http://shop.example/")
			}
			send(nodes["n1"], http.MethodGet, "http://shop.example/", "Cache-Control: no-cache")
		}
		if n := fetches.Load(); n != 4 {
			t.Errorf("%d fetches for one page and three reloads, want 4", n)
		}
	})
}
