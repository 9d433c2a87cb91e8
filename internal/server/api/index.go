package api

import (
	"net/http"
	"slices"

	"klatch/docs"
	"klatch/internal/web/problem"
)

// getIndex returns a handler that describes the API, for discovery. It requires no token because its response is the
// same on every node.
func (a *API) getIndex(served []resources) http.HandlerFunc {
	var paths []string
	for _, part := range served {
		for path := range part {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	body := map[string]any{
		"title":     "HTTP API of klatch",
		"detail":    "Programs keep sessions and documents here, and follow events.",
		"documents": []string{"/docs/reference/http-api.md", "/docs/openapi.yaml"},
		"health":    "/readyz",
		"resources": paths,
	}
	return func(w http.ResponseWriter, _ *http.Request) { a.writeJSON(w, http.StatusOK, body) }
}

// getDocument serves a file of the embedded documentation.
func getDocument(w http.ResponseWriter, r *http.Request) {
	text, err := docs.Files.ReadFile(r.PathValue("name"))
	if err != nil {
		problem.NotFound(r.URL.Path).Write(w)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8") // browsers would download any other type
	_, _ = w.Write(text)                                        // fails only if the client is gone
}
