package caching

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestProxyFreshensFromHead(t *testing.T) {
	for _, test := range []struct{ about, etag, status string }{
		{"the same", `"1"`, "; hit"},
		{"another", `"2"`, "; fwd=uri-miss"},
	} {
		t.Run(test.about, func(t *testing.T) {
			var late atomic.Int64
			now := func() time.Time { return time.Now().Add(time.Duration(late.Load())) }
			p := newProxy(t, func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Date", now().UTC().Format(http.TimeFormat))
				w.Header().Set("Cache-Control", "max-age=60")
				w.Header().Set("ETag", `"1"`)
				if r.Method == http.MethodHead {
					w.Header().Set("ETag", test.etag)
				}
				_, _ = io.WriteString(w, "body")
			}, func(o *Options) { o.Now = now })
			send := func(method string) string {
				w := httptest.NewRecorder()
				p.ServeHTTP(w, httptest.NewRequest(method, "http://shop.example/", nil))
				return w.Header().Get("Cache-Status")
			}
			send(http.MethodGet)
			late.Store(int64(2 * time.Minute))
			if status := send(http.MethodHead); !strings.Contains(status, "; fwd=stale") {
				t.Fatalf("HEAD: Cache-Status = %s, want fwd=stale", status)
			}
			if status := send(http.MethodGet); !strings.Contains(status, test.status) {
				t.Errorf("after HEAD: %s, want %s", status, test.status)
			}
		})
	}
}
