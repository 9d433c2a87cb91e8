package caching

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	durable "klatch/store/memory"
)

// discard is an http.ResponseWriter that does nothing.
type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}

// BenchmarkMiss measures a cache miss, including net/http and the origin.
func BenchmarkMiss(b *testing.B) {
	for _, control := range []string{"max-age=3600", "no-store"} {
		b.Run(control, func(b *testing.B) {
			p := newProxy(b, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Cache-Control", control)
				_, _ = w.Write(make([]byte, 1024))
			})
			w := &discard{http.Header{}}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				clear(w.header)
				request := httptest.NewRequest(http.MethodGet, "http://shop.example/products/"+strconv.Itoa(i), nil)
				p.ServeHTTP(w, request)
			}
			if !strings.Contains(w.header.Get("Cache-Status"), "fwd=uri-miss") {
				b.Fatal("got a hit, want a miss")
			}
		})
	}
}

// BenchmarkHit measures a memory hit, excluding net/http.
func BenchmarkHit(b *testing.B) {
	for _, purged := range []bool{false, true} {
		name := "fresh"
		if purged {
			name = "older than the last purge"
		}
		b.Run(name, func(b *testing.B) {
			truth := durable.New(durable.Options{})
			defer truth.Close()
			engine := record.New(record.Options{Store: truth, Publisher: fake.Publisher{}})
			defer engine.Close()
			register := purge.New(engine, purge.Options{})
			defer register.Close()
			p := newProxy(b, cacheable(strings.Repeat("x", 1024)), func(o *Options) { o.Purges = register })
			request := httptest.NewRequest(http.MethodGet, "http://shop.example/products/7?color=red", nil)
			request.RemoteAddr = "127.0.0.1:1"
			p.ServeHTTP(httptest.NewRecorder(), request)
			if purged {
				if _, err := register.Purge(b.Context(), "shop", "tag:other"); err != nil {
					b.Fatal(err)
				}
			}
			w := &discard{http.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				clear(w.header)
				p.ServeHTTP(w, request)
			}
			if !strings.Contains(w.header.Get("Cache-Status"), "hit") {
				b.Fatal("got a miss, want a hit")
			}
		})
	}
}
