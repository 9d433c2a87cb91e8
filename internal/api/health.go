package api

import (
	"net/http"

	"klatch/internal/admin"
)

// healthz is the liveness check. It returns 200 regardless of the node's state.
func (c Call) healthz() error {
	return c.writeJSON(http.StatusOK, map[string]any{"node": c.api.Service.Node.Name(), "status": "ok"})
}

// readyz is the readiness check for load balancers and clients.
func (c Call) readyz() error {
	readiness := struct {
		admin.Readiness
		ID string `json:"id,omitempty"`
	}{c.api.Service.Readiness(), c.api.Topology.ID()}
	if !readiness.Ready && !c.api.acceptsFallback(c.Request) {
		return c.writeJSON(http.StatusServiceUnavailable, readiness)
	}
	return c.writeJSON(http.StatusOK, readiness)
}

// acceptsFallback reports whether r is the check /readyz?fallback, and the node passes it.
func (a *API) acceptsFallback(r *http.Request) bool {
	return r.URL.Query().Has("fallback") && a.Service.Node.ReadyAsFallback()
}
