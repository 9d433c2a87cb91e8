package api

import (
	"net/http"
	"slices"

	"klatch/docs"
	"klatch/internal/web/problem"
)

// getIndex returns a handler that says what this address is, to callers who know only the address. It needs no token, because it is the same on all nodes.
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

// getDocument answers with one of the documents that the program has.
func getDocument(w http.ResponseWriter, r *http.Request) {
	text, err := docs.Files.ReadFile(r.PathValue("name"))
	if err != nil {
		problem.NotFound(r.URL.Path).Write(w)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8") // browsers would save a file of another type
	_, _ = w.Write(text)                                        // fails only if the client is gone
}
