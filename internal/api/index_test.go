package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/admin"
)

// The API must be discoverable from its address alone, without a token.
func TestIndexListsResources(t *testing.T) {
	a := New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Logger: zap.NewNop(), Guard: access.NewGuard(zap.NewNop()),
	}})
	w := httptest.NewRecorder()
	a.Public(nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"/v1/sessions"`) {
		t.Errorf("GET / = %d %s, want 200 and the path of sessions", w.Code, w.Body)
	}
}
