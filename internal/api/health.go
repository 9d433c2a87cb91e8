package api

import "net/http"

// healthz is the liveness check. It returns 200 regardless of the node's state.
func (c Call) healthz() error {
	return c.writeJSON(http.StatusOK, map[string]any{"node": c.api.Service.Node.Name(), "status": "ok"})
}

// readyz is the readiness check for load balancers.
func (c Call) readyz() error {
	readiness := c.api.Service.Readiness()
	if !readiness.Ready && !c.api.acceptsFallback(c.Request) {
		return c.writeJSON(http.StatusServiceUnavailable, readiness)
	}
	return c.writeJSON(http.StatusOK, readiness)
}

// acceptsFallback reports whether r is the check /readyz?fallback, and the node passes it.
func (a *API) acceptsFallback(r *http.Request) bool {
	return r.URL.Query().Has("fallback") && a.Service.Node.ReadyAsFallback()
}
