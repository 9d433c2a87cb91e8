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
func TestIndexLinksToDocumentation(t *testing.T) {
	a := New(Options{Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Logger: zap.NewNop(), Guard: access.NewGuard(zap.NewNop()),
	}})
	for path, want := range map[string]string{
		"/":                           `"/docs/openapi.yaml"`,
		"/docs/openapi.yaml":          "openapi: 3",
		"/docs/reference/http-api.md": "# HTTP API",
	} {
		w := httptest.NewRecorder()
		a.Public().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("GET %s: %d %.200s, want %q", path, w.Code, w.Body, want)
		}
	}
}
