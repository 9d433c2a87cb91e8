package httpcache

import (
	"net/http"
	"testing"
)

func TestOriginCoding(t *testing.T) {
	for accept, want := range map[string]string{
		"":                         "identity",
		"identity":                 "identity",
		"br, deflate":              "identity",
		"gzip":                     "gzip",
		"x-gzip":                   "gzip",
		"deflate , GZIP ; Q=0.001": "gzip",
		"gzip, deflate, br, zstd":  "gzip",
		"zstd,gzip":                "gzip",
		"zstd":                     "identity",
		"zstd;q=1.0, gzip;q=0.9":   "gzip",
		"zstd;q=0.25, gzip;q=0.3":  "gzip",
		"gzip;q=0.5, identity":     "identity",
		"gzip;q=0.5, identity;q=0": "gzip",
		"gzip;q=0":                 "identity",
		"gzip;q=0.000, x-gzip":     "identity",
		"gzip;q=high":              "identity",
		"gzip;q=-1":                "identity",
		"*":                        "gzip",
		"*, gzip;q=0":              "identity",
		"*;q=0, zstd;q=0.1":        "identity",
		"*;q=0":                    "identity",
		"identity;q=0":             "identity",
	} {
		lines := []string{accept}
		if got := OriginCoding(lines); got != want {
			t.Errorf("OriginCoding(%q) = %s, want %s", accept, got, want)
		}
		if n := testing.AllocsPerRun(5, func() { OriginCoding(lines) }); n != 0 {
			t.Errorf("OriginCoding(%q) made %v allocations, want 0", accept, n)
		}
	}
}

func TestResponseVariesByOriginCoding(t *testing.T) {
	p := New(Options{})
	spellings := []http.Header{
		{}, fields("Accept-Encoding: br"), fields("Accept-Encoding: gzip, br"), fields("Accept-Encoding: *"),
	}
	for _, first := range spellings {
		x := got(200, "Cache-Control: max-age=60", "Vary: Accept-Encoding")
		x.Request = first
		r := p.Store(x).Response
		for _, second := range spellings {
			want := OriginCoding(first["Accept-Encoding"]) == OriginCoding(second["Accept-Encoding"])
			variant, _ := p.VariantFor(second, r.Vary())
			if r.Matches(second) != want || (variant == r.Variant()) != want {
				t.Errorf("stored for %v: Matches(%v) = %t, same variant = %t, want %t",
					first, second, r.Matches(second), variant == r.Variant(), want)
			}
		}
	}
}
