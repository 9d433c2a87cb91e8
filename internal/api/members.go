package api

import (
	"net/http"

	"klatch/internal/http/problem"
	"klatch/internal/node"
	"klatch/store"
)

const memberHeader = "Klatch-Member"

// Topology is what clients need in order to choose a node. No method may block. *node.Node implements it.
type Topology interface {
	ID() string
	APIMembers(client string) (members []node.APIMember, known bool)
	InSharedOutage() bool
}

type listedMember struct {
	node.APIMember
	// Host selects the caller's tenant. The caller may not know it, because a proxy can rewrite the header.
	Host string `json:"host"`
}

// getMembers lists the nodes that serve the API.
func (c Call) getMembers() error {
	members, known := c.api.Topology.APIMembers(c.Request.RemoteAddr)
	if !known {
		return store.ErrUnavailable
	}
	listed := make([]listedMember, len(members))
	for i, m := range members {
		listed[i] = listedMember{m, c.Request.Host}
	}
	return c.writeJSON(http.StatusOK, map[string]any{"members": listed})
}

// checkAddressee rejects a request that is meant for another node. A node of another cluster that has taken over the
// address would otherwise report the client's sessions as gone.
func (c Call) checkAddressee() error {
	if id := c.Request.Header.Get(memberHeader); id != "" && id != c.api.Topology.ID() {
		return problem.New(http.StatusMisdirectedRequest, "wrong-member", "This is another node",
			"This node does not have the ID in Klatch-Member. No changes were made. Try another node.")
	}
	return nil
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
