package caching

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/internal/platform/disk"
	"klatch/module/proxy/internal/filecache"
)

// onDisk returns an option that enables the disk tier with the given store ID.
func onDisk(dir, storeID string) func(*Options) {
	return func(o *Options) {
		o.Disk = filecache.Options{Dir: dir, MaxBytes: 1 << 20, MinFree: func(disk.Space) int64 { return 0 }}
		o.StoreID = func(context.Context) (string, error) { return storeID, nil }
	}
}

// written waits for the proxy to go idle and returns the number of responses written to disk. Call it in a synctest
// bubble.
func written(t *testing.T, p *testProxy) uint64 {
	t.Helper()
	synctest.Wait()
	if queued := p.cache.disk.queued.Load(); queued != 0 {
		t.Fatalf("%d bytes wait to be written, want 0", queued)
	}
	return p.cache.disk.written.Load()
}

func TestDiskTierWritesOnlyAfterHit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, cacheable(strings.Repeat("x", 10<<10)), onDisk(t.TempDir(), "store"))
		for i := range 600 {
			send(p, http.MethodGet, fmt.Sprint("http://shop.example/search?q=", i))
		}
		if n := written(t, p); n != 0 {
			t.Errorf("wrote %d responses without a hit, want 0", n)
		}
		for range 3 {
			send(p, http.MethodGet, "http://shop.example/search?q=7")
		}
		if n := written(t, p); n != 1 {
			t.Errorf("%d responses were written, want 1: only one URL had hits", n)
		}
	})
}

func TestDiskTierSurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		purges := &fakePurges{scopes: map[string]uint64{}}
		dir := t.TempDir()
		start := func(storeID string) *testProxy {
			return newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Vary", "Accept-Language")
				cacheable("in "+r.Header.Get("Accept-Language"))(w, r)
			}, onDisk(dir, storeID), func(o *Options) { o.Purges, o.Details = purges, true })
		}
		first := start("one")
		for _, path := range []string{"/kept", "/purged"} {
			for _, language := range []string{"de", "en", "de", "en"} {
				send(first, http.MethodGet, "http://shop.example"+path, "Accept-Language: "+language)
			}
		}
		if n := written(t, first); n != 4 {
			t.Fatalf("%d responses were written, want 4", n)
		}
		first.Close()
		if _, err := purges.Purge(t.Context(), "shop", "url:/purged"); err != nil {
			t.Fatal(err)
		}

		second := start("one")
		for path, want := range map[string]string{"/kept": `detail="from disk"`, "/purged": "fwd=uri-miss; stored"} {
			a := send(second, http.MethodGet, "http://shop.example"+path, "Accept-Language: en")
			if a.Body.String() != "in en" || !strings.Contains(a.Header().Get("Cache-Status"), want) {
				t.Errorf("%s: %q, %s; want %s", path, a.Body, a.Header()["Cache-Status"], want)
			}
		}
		second.Close()

		a := send(start("two"), http.MethodGet, "http://shop.example/kept", "Accept-Language: en")
		if strings.Contains(a.Header().Get("Cache-Status"), "disk") {
			t.Errorf("Cache-Status with a different store = %s, want no disk hit", a.Header()["Cache-Status"])
		}
	})
}
