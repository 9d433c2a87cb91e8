package prometheus

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"klatch/internal/telemetry/metrics"
)

func TestHistogramHasCumulativeBuckets(t *testing.T) {
	var h metrics.Histogram
	h.Observe(time.Second)
	h.Observe(time.Minute)
	handler := Handler(func(out metrics.Writer) { out.Histogram("wait", "Waits.", h.Read(), "tenant", "shop") })
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	for _, want := range []string{`"0.5"} 0`, `"1"} 1`, `"32"} 1`, `"+Inf"} 2`} {
		if !strings.Contains(w.Body.String(), `wait_bucket{tenant="shop",le=`+want) {
			t.Errorf("got %s, want the bucket %s", w.Body, want)
		}
	}
}
