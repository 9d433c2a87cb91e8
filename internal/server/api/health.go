package api

import (
	"net/http"
	"time"
)

// healthz is the liveness check. It returns 200 regardless of the node's state.
func (a *API) healthz(w http.ResponseWriter, _ *http.Request) {
	a.writeJSON(w, http.StatusOK, map[string]any{"node": a.Node.Name(), "status": "ok"})
}

// readyz is the readiness check for load balancers. It reads only state maintained by other goroutines, so it never
// blocks.
func (a *API) readyz(w http.ResponseWriter, _ *http.Request) {
	ready, state := a.Node.Ready()
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
	}
	a.writeJSON(w, status, map[string]any{
		"node": a.Node.Name(), "ready": ready, "state": state, "problems": a.problems(),
	})
}

// problemBody is the JSON representation of a node's health problem.
type problemBody struct {
	Name  string    `json:"name"`
	Text  string    `json:"text"`
	Since time.Time `json:"since"`
}

func (a *API) problems() []problemBody {
	bodies := []problemBody{}
	for _, p := range a.Problems.Now() {
		bodies = append(bodies, problemBody{p.Kind.Name, p.Text, p.Since.UTC().Truncate(time.Millisecond)})
	}
	return bodies
}
