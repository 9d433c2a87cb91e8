package httpcache

import (
	"net/http"
	"testing"
)

func TestNegotiate(t *testing.T) {
	p := New(Options{Compress: true})
	plain := mustStore(t, p, "Cache-Control: max-age=60", "Content-Type: text/html")
	zipped := mustStore(t, p, "Cache-Control: max-age=60", "Content-Type: text/html", "Content-Encoding: X-Gzip")
	for _, c := range []struct {
		accept                        string
		origin, fromPlain, fromZipped Coding
	}{
		{"", Identity, Identity, Identity},
		{"identity", Identity, Identity, Identity},
		{"br, deflate", Identity, Identity, Identity},
		{"gzip", Gzip, Gzip, Gzip},
		{"x-gzip", Gzip, Gzip, Gzip},
		{"deflate , GZIP ; Q=0.001", Gzip, Gzip, Gzip},
		{"gzip, deflate, br, zstd", Gzip, Zstd, Gzip},
		{"zstd,gzip", Gzip, Zstd, Gzip},
		{"zstd", Identity, Zstd, Zstd},
		{"zstd;q=1.0, gzip;q=0.9", Gzip, Zstd, Zstd},
		{"zstd;q=0.25, gzip;q=0.3", Gzip, Gzip, Gzip},
		{"gzip;q=0.5, identity", Identity, Identity, Identity},
		{"gzip;q=0.5, identity;q=0", Gzip, Gzip, Gzip},
		{"gzip;q=0", Identity, Identity, Identity},
		{"gzip;q=0.000, x-gzip", Identity, Identity, Identity},
		{"gzip;q=high", Identity, Identity, Identity},
		{"gzip;q=-1", Identity, Identity, Identity},
		{"*", Gzip, Gzip, Gzip},
		{"*, gzip;q=0", Identity, Identity, Identity},
		{"*;q=0, zstd;q=0.1", Identity, Zstd, Zstd},
		{"*;q=0", Identity, Identity, Identity},
		{"identity;q=0", Identity, Identity, Identity},
	} {
		request := http.Header{"Accept-Encoding": {c.accept}}
		if got := OriginCoding(request); got != c.origin {
			t.Errorf("OriginCoding(%q) = %v, want %v", c.accept, got, c.origin)
		}
		if got, ok := plain.Negotiate(request, 5000); got != c.fromPlain || !ok {
			t.Errorf("identity body: Negotiate(%q) = %v, %t, want %v, true", c.accept, got, ok, c.fromPlain)
		}
		if got, ok := zipped.Negotiate(request, 50); got != c.fromZipped || ok != (c.origin == Gzip) {
			t.Errorf("gzip body: Negotiate(%q) = %v, %t, want %v, %t",
				c.accept, got, ok, c.fromZipped, c.origin == Gzip)
		}
		if n := testing.AllocsPerRun(5, func() { plain.Negotiate(request, 5000) }); n != 0 {
			t.Errorf("Negotiate(%q) made %v allocations, want 0", c.accept, n)
		}
	}
}

// A response that the cache cannot convert has two variants at most, one for each value that the origin sees.
func TestUnconvertibleResponseVariesByOriginCoding(t *testing.T) {
	p := New(Options{Compress: true})
	spellings := []http.Header{
		{}, fields("Accept-Encoding: br"), fields("Accept-Encoding: gzip, br"), fields("Accept-Encoding: *"),
	}
	for _, first := range spellings {
		x := got(200, "Cache-Control: max-age=60, no-transform", "Content-Type: text/html", "Vary: Accept-Encoding")
		x.Request = first
		r := p.Store(x).Response
		for _, second := range spellings {
			want := OriginCoding(first) == OriginCoding(second)
			variant, _ := p.VariantFor(second, r.Vary())
			if r.Matches(second) != want || (variant == r.Variant()) != want {
				t.Errorf("stored for %v: Matches(%v) = %t, same variant = %t, want %t",
					first, second, r.Matches(second), variant == r.Variant(), want)
			}
		}
	}
}

func TestFreshenDropsGzipBodyThatBecomesUnconvertible(t *testing.T) {
	p := New(Options{Compress: true})
	stored := mustStore(t, p, "Cache-Control: max-age=60", "Content-Type: text/html", "Content-Encoding: gzip",
		"Vary: Accept-Encoding", `Etag: "a"`)
	update := []string{"Cache-Control: max-age=60, no-transform", `Etag: "a"`}
	if reply, keep := p.Freshen(stored, got(304, update...)); reply != nil || keep != nil {
		t.Error("Freshen kept the gzip body for a request without Accept-Encoding, want nil")
	}
	if p.FreshenFromHead(stored, got(200, update...)) != nil {
		t.Error("FreshenFromHead kept the gzip body for a request without Accept-Encoding, want nil")
	}
}

func TestPinnedNoTransformPreventsConversion(t *testing.T) {
	for control, want := range map[string]bool{"max-age=60": true, "max-age=60, no-transform": false} {
		x := got(200, "Cache-Control: "+control, "Content-Type: text/html")
		Override{Pin: []string{"Cache-Control"}}.Apply(x.Header)
		x.Header.Set("Cache-Control", "no-cache")
		if got := New(Options{Compress: true}).Store(x).Response.Transcodable(); got != want {
			t.Errorf("%s: Transcodable() = %t, want %t", control, got, want)
		}
	}
}
