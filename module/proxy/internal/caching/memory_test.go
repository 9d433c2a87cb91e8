package caching

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// The memory limit depends on accurate object size estimates.
func TestObjectSizeMatchesHeapUsage(t *testing.T) {
	testkit.Integration(t)
	for name, c := range map[string]struct {
		objects, size int
	}{"tiny": {4000, 1}, "small": {3000, 1 << 10}, "large": {100, 100 << 10}} {
		t.Run(name, func(t *testing.T) {
			body := strings.Repeat("x", c.size)
			p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				set(w.Header(), "Cache-Control: public, max-age=3600", `ETag: "0123456789"`, "Content-Type: text/html",
					"Surrogate-Key: product-1 shop sale")
				_, _ = w.Write([]byte(body))
			})
			used := func() uint64 {
				runtime.GC()
				runtime.GC()
				var m runtime.MemStats
				runtime.ReadMemStats(&m)
				return m.HeapAlloc
			}
			send(p, http.MethodGet, "http://shop.example/")
			before, weighed := used(), p.cache.memory.entries.WeightedSize()
			for i := range c.objects {
				send(p, http.MethodGet, fmt.Sprint("http://shop.example/products/of/the/shop/", i))
			}
			taken, weight := used()-before, p.cache.memory.entries.WeightedSize()-weighed
			t.Logf("%d bytes for each object, which weighs %d", taken/uint64(c.objects), weight/uint64(c.objects))
			if taken > weight*5/4 {
				t.Errorf("objects take %d bytes and weigh %d", taken, weight)
			}
		})
	}
}

// With Vary, a client can create arbitrary variants. They must use bounded memory and not evict the variants in use.
func TestMemoryBoundsVariants(t *testing.T) {
	const limit = 16 << 20
	p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		set(w.Header(), "Cache-Control: max-age=3600", "Vary: Accept-Language")
		_, _ = w.Write(make([]byte, 100<<10))
	}, func(o *Options) { o.MaxBytes = limit })
	in := func(language string) string {
		reply, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)
		request.Header.Set("Accept-Language", language)
		p.ServeHTTP(reply, request)
		return reply.Header().Get("Cache-Status")
	}
	in("de")
	for i := range 100 {
		if status := in("de"); !strings.Contains(status, "; hit") {
			t.Fatalf("after %d junk variants, Cache-Status = %s, want a hit", i, status)
		}
		in(fmt.Sprint("x-", i))
	}
	if bytes := p.cache.memory.entries.WeightedSize(); bytes > limit/variantShare*5/4 {
		t.Errorf("one URL uses %d bytes, want at most %d", bytes, limit/variantShare*5/4)
	}
}
