//go:build !race

package api

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// discardedResponse is a response writer that does not allocate.
type discardedResponse struct {
	header http.Header
	status int
}

func (d *discardedResponse) Header() http.Header         { return d.header }
func (d *discardedResponse) WriteHeader(status int)      { d.status = status }
func (d *discardedResponse) Write(p []byte) (int, error) { return len(p), nil }

// Allocations stand in for CPU time, which BenchmarkSpeed measures.
func TestCachedReadAllocatesLittle(t *testing.T) {
	const want = 20
	r := newRig(t)
	created := r.expect(http.StatusCreated, http.MethodPost, "/v1/sessions",
		`{"user":"ann","attributes":{"cart":[1,2],"locale":"en"}}`)
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/session", nil)
	request.Header.Set(sessionHeader, created.body["secret"].(string))
	handler, response := r.api.Public(nil), &discardedResponse{header: http.Header{}}

	got := testing.AllocsPerRun(1000, func() { handler.ServeHTTP(response, request) })
	t.Logf("%.0f allocations", got)
	if got > want || response.status != http.StatusOK {
		t.Errorf("got status %d with %.0f allocations, want 200 with at most %d", response.status, got, want)
	}
}
