package traffic

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/telemetry/tracing"
)

func TestMeterRecordsSlowAndFailedRequests(t *testing.T) {
	for _, version := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			m, connection := New("http"), Connection(t.Context(), nil)
			send := func(target string, handle http.HandlerFunc) {
				r := httptest.NewRequestWithContext(connection, http.MethodGet, target, nil)
				r.ProtoMajor = version
				m.Handler("http", handle).ServeHTTP(&discard{}, r)
			}
			fail := func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }
			var background tracing.Wait
			send("/fast", func(_ http.ResponseWriter, r *http.Request) {
				background = tracing.WaitFor(r.Context(), tracing.Upstream)
				defer tracing.WaitFor(r.Context(), tracing.Store).End()
				time.Sleep(time.Millisecond)
			})
			send("/readyz", fail)
			send("/slow;jsessionid=secret?token=secret", func(w http.ResponseWriter, r *http.Request) {
				Of(w, m.others, "shop~1")
				defer tracing.WaitFor(r.Context(), tracing.Lock).End()
				time.Sleep(time.Second)
				background.End()
			})
			want := SlowRequest{
				Finished: time.Now(), Space: "shop~1", Line: "GET example.com/slow", Status: 200, Took: time.Second,
				Lock: time.Second,
			}
			if got := m.Slow(); len(got) != 1 || got[0] != want {
				t.Errorf("HTTP/%d: got %+v, want %+v", version, got, want)
			}

			for i := range MaxSlow {
				send("/"+strconv.Itoa(i), fail)
			}
			if got := m.Slow(); len(got) != MaxSlow || !got[0].Failed() {
				t.Errorf("HTTP/%d: %d requests are kept, among them %+v", version, len(got), got[0])
			}
		})
	}
}

func TestSlowRequestsMaskThePathsOfSites(t *testing.T) {
	const path = "/reset/k3j9x0c2m5v8b1n4q7s6d0f2g5"
	fail := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	for listener, want := range map[string]string{"proxy": "/reset/…", "app": "/reset/…", "http": path} {
		m := New(listener)
		m.Handler(listener, fail).ServeHTTP(&discard{}, httptest.NewRequest(http.MethodGet, path, nil))
		if got := m.Slow(); len(got) != 1 || !strings.HasPrefix(got[0].Line, "GET example.com"+want) {
			t.Errorf("%s: got %+v, want the path %s", listener, got, want)
		}
	}
}
