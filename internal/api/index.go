package api

import "net/http"

// getIndex returns a handler that describes the API, for discovery. It requires no token because its response is the
// same on every node.
func getIndex(paths []string) Handler {
	body := map[string]any{
		"title":     "HTTP API of klatch",
		"detail":    "Programs keep sessions and documents here, and follow events.",
		"health":    "/readyz",
		"resources": paths,
	}
	return func(c Call) error { return c.writeJSON(http.StatusOK, body) }
}
