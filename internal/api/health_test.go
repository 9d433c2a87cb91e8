package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/admin"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

func TestReadiness(t *testing.T) {
	r := newRig(t)
	r.expect(http.StatusOK, http.MethodGet, "/readyz", "")
	r.node.state = proto.Draining
	if a := r.expect(http.StatusServiceUnavailable, http.MethodGet, "/readyz", ""); a.body["state"] != "draining" {
		t.Errorf("GET /readyz = %s, want state draining", a.text)
	}
	r.expect(http.StatusOK, http.MethodGet, "/healthz", "")
}

// With a bare "option httpchk", HAProxy's health check is OPTIONS / without a Host header.
func TestReadinessServesHAProxyDefaultCheck(t *testing.T) {
	r := newRig(t)
	own := New(Options{Topology: alone{}, Service: &admin.Service{
		Node: r.node,
	}}).WithProbes("", r.node.Ready, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	}))
	for _, c := range []struct {
		state      proto.NodeState
		host       string
		api, other int
	}{
		{proto.Ready, "", http.StatusOK, http.StatusOK},
		{proto.Draining, "", http.StatusServiceUnavailable, http.StatusServiceUnavailable},
		{proto.Draining, "shop.example", http.StatusServiceUnavailable, http.StatusTeapot}, // passed to the application
	} {
		r.node.state = c.state
		r.expect(c.api, http.MethodOptions, "/", "")
		request, resp := httptest.NewRequest(http.MethodOptions, "/", nil), httptest.NewRecorder()
		request.Host = c.host
		own.ServeHTTP(resp, request)
		if resp.Code != c.other {
			t.Errorf("%s, host %q: status %d, want %d", c.state, c.host, resp.Code, c.other)
		}
	}
}

func TestReadinessReportsDegradedStore(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	r.problems.Set(health.StoreDown, "it is off")
	a := r.expect(http.StatusOK, http.MethodGet, "/readyz", "")
	if !strings.Contains(a.text, `"name":"store-down","text":"it is off"`) {
		t.Errorf("GET /readyz = %s, want problem store-down", a.text)
	}
	if a := r.expect(http.StatusOK, http.MethodGet, path, ""); a.header.Get("Klatch-Degraded") != "store" {
		t.Errorf("headers = %v, want Klatch-Degraded: store", a.header)
	}
}
