package api

import (
	"net/http"
	"time"
)

// healthz answers 200 in every state of the node. The answer shows only that the process runs.
func (a *API) healthz(w http.ResponseWriter, _ *http.Request) {
	a.writeJSON(w, http.StatusOK, map[string]any{"node": a.Node.Name(), "status": "ok"})
}

// readyz reports whether load balancers should send requests to this node. It only reads what other goroutines have
// found out, so it never blocks.
func (a *API) readyz(w http.ResponseWriter, _ *http.Request) {
	ready, state := a.Node.Ready()
	status := http.StatusOK
	if !ready {
		status = http.StatusServiceUnavailable
	}
	a.writeJSON(w, status, map[string]any{"node": a.Node.Name(), "ready": ready, "state": state, "problems": a.problems()})
}

// problemBody is a problem of the node as the API shows it.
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
