package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch"
	"klatch/klatchtest"
	"klatch/server"
)

func TestMetricsNeedNoListener(t *testing.T) {
	servers := server.New(server.Options{})
	node := klatchtest.Open(t, klatch.Config{Servers: servers})
	r, w := httptest.NewRequest(http.MethodGet, "/metrics/klatch", nil), httptest.NewRecorder()
	klatchtest.Login(t, node, r, "ann", nil)
	if servers.Metrics().ServeHTTP(w, r); !strings.Contains(w.Body.String(), "\nklatch_sessions_created_total 1\n") {
		t.Errorf("got status %d and %.200q, want the metrics with one created session", w.Code, w.Body)
	}
}
