package caching

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/module/proxy/internal/httpcache"
)

func TestProxyConsumesSurrogateControl(t *testing.T) {
	var capability string
	p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
		capability = r.Header.Get("Surrogate-Capability")
		w.Header().Set("Surrogate-Control", "max-age=60;klatch")
		w.Header().Set("Cache-Control", "no-store")
	}, func(o *Options) { o.Policy = httpcache.New(httpcache.Options{Surrogate: "klatch"}) })
	for _, want := range []string{"; fwd=uri-miss", "; hit"} {
		w := httptest.NewRecorder()
		p.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://shop.example/", nil))
		if status := w.Header().Get("Cache-Status"); !strings.Contains(status, want) {
			t.Errorf("Cache-Status = %s, want %s", status, want)
		}
		if control := w.Header().Get("Surrogate-Control"); control != "" {
			t.Errorf("client got Surrogate-Control %s, want none", control)
		}
	}
	if capability != `klatch="Surrogate/1.0"` {
		t.Errorf("origin got unexpected Surrogate-Capability %q", capability)
	}
}
