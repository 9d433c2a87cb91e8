package api

import (
	"net/http"
	"time"
)

// healthz is the liveness check. It returns 200 regardless of the node's state.
func (c Call) healthz() error {
	return c.WriteJSON(http.StatusOK, map[string]any{"node": c.Node.Name(), "status": "ok"})
}

// readyz is the readiness check for load balancers. It reads only state maintained by other goroutines, so it never
// blocks.
func (c Call) readyz() error {
	ready, state := c.Node.Ready()
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
	}
	return c.WriteJSON(status, map[string]any{
		"node": c.Node.Name(), "ready": ready, "state": state, "problems": c.problems(),
	})
}

// problemBody is the JSON representation of a node's health problem.
type problemBody struct {
	Name  string    `json:"name"`
	Text  string    `json:"text"`
	Since time.Time `json:"since"`
}

func (c Call) problems() []problemBody {
	bodies := []problemBody{}
	for _, p := range c.Problems.Now() {
		bodies = append(bodies, problemBody{p.Kind.Name, p.Text, p.Since.UTC().Truncate(time.Millisecond)})
	}
	return bodies
}
