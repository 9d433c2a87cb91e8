package httpcache

import (
	"net/http"
	"testing"
)

func TestStoreRejectsMalformedVary(t *testing.T) {
	for _, vary := range []string{"Accept-Encoding Cookie", "Accept-Encoding;Cookie", `"Cookie"`, "Accept, Cookie:"} {
		x := got(http.StatusOK, "Cache-Control: max-age=600", "Content-Type: text/html", "Vary: "+vary)
		if reason := New(Options{}).Store(x).Reason; reason != "vary-any" {
			t.Errorf("Vary: %s: reason %q, want vary-any", vary, reason)
		}
	}
}

func TestStoreHonorsMalformedRestrictions(t *testing.T) {
	p := New(Options{})
	for _, word := range []string{"private", "no-store", "no-cache"} {
		for _, line := range []string{
			"Cache-Control: max-age=60 " + word, "Cache-Control: max-age=60; " + word, "Cache-Control: public;" + word,
			"Cache-Control: " + word + " max-age=60", `Cache-Control: "` + word + `"`, "Cache-Control: '" + word + "'",
			`Cache-Control: a="b" ` + word + ` c="d"`, `Cache-Control: "max-age=60, ` + word + `"`,
			"CDN-Cache-Control: max-age=60; " + word,
		} {
			if reason := p.Store(got(http.StatusOK, "Cache-Control: s-maxage=60", line)).Reason; reason != word {
				t.Errorf("%s: reason %q, want %s", line, reason, word)
			}
		}
		for _, extension := range []string{"x-" + word, "x=" + word, `x="a, ` + word + `"`} {
			mustStore(t, p, "Cache-Control: max-age=60, "+extension)
		}
	}
}
