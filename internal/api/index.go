package api

import (
	"net/http"

	_ "klatch/docs" // the files of package manual
	"klatch/internal/manual"
)

// getIndex returns a handler that describes the API, for discovery. It requires no token because its response is the
// same on every node.
func getIndex(paths []string) Handler {
	body := map[string]any{
		"title":     "HTTP API of klatch",
		"detail":    "Programs keep sessions and documents here, and follow events.",
		"documents": []string{"/docs/reference/http-api.md", "/docs/openapi.yaml"},
		"health":    "/readyz",
		"resources": paths,
	}
	return func(c Call) error { return c.WriteJSON(http.StatusOK, body) }
}

// getDocumentation serves a file of the embedded documentation.
func (c Call) getDocumentation() error {
	text, err := manual.ReadFile(c.PathValue("name"))
	if err != nil {
		return c.notFound()
	}
	c.SetHeader("Content-Type", "text/plain; charset=utf-8") // browsers would download any other type
	return c.write(http.StatusOK, text)
}
