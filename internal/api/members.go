package api

import (
	"net/http"

	"klatch/internal/http/problem"
	"klatch/internal/node"
	"klatch/store"
)

// Topology is what clients need in order to choose a node. No method may block. *node.Node implements it.
type Topology interface {
	ID() string
	APIMembers(client string) (members []node.APIMember, known bool)
	InSharedOutage() bool
}

// getMembers lists the nodes that serve the API.
func (c Call) getMembers() error {
	members, known := c.api.Topology.APIMembers(c.Request.RemoteAddr)
	if !known {
		return store.ErrUnavailable
	}
	return c.writeJSON(http.StatusOK, map[string]any{"members": members})
}

// isClusterWide reports whether a prompt retry would get the same temporary error from every node.
func (a *API) isClusterWide(p problem.Problem) bool {
	switch p.Name {
	case "over-quota", "store-full":
		return true
	case "store-unavailable", "outcome-unknown":
		return a.Topology.InSharedOutage()
	default:
		return false
	}
}
