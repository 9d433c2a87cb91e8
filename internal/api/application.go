package api

import (
	"net/http"
	"net/url"
	"strings"

	"klatch/internal/http/problem"
	"klatch/internal/sessiondb/rules"
)

// applicationHeader names the application whose sessions and users a call means. Without it, a call means all.
const applicationHeader = "Klatch-Application"

// application returns the application that the request names, or zero.
func (c Call) application() (rules.Application, error) {
	values := c.Request.Header[applicationHeader]
	if values == nil {
		return rules.Application{}, nil
	}
	escaped, withUnnamed := strings.CutSuffix(values[0], ";unnamed")
	name, _ := url.PathUnescape(escaped) // empty if it is malformed
	application, err := rules.NewApplication(name)
	if err != nil || len(values) > 1 || strings.Contains(escaped, ";") {
		return rules.Application{}, problem.BadRequest(
			"Header %s: send one name of 1 to 256 bytes of UTF-8, percent-encoded.", applicationHeader)
	}
	if withUnnamed {
		application = application.WithUnnamed()
	}
	return application, nil
}

// clearApplication ends one page of an application's sessions. The path names the application, so that a missing header
// cannot end those of all applications.
func (c Call) clearApplication() error {
	application, err := rules.NewApplication(c.Request.PathValue("name"))
	if err != nil {
		return err
	}
	next, err := c.sessions.For(application).Clear(c.Context(), c.query.Get("cursor"))
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, struct {
		Next string `json:"next,omitempty"`
	}{next})
}
