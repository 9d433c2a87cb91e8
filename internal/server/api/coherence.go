package api

import (
	"errors"
	"net/http"
	"time"

	"klatch/cluster"
	"klatch/internal/record/coherence"
	"klatch/internal/web/problem"
)

// startCheck starts a cluster-wide coherence check, which compares near-cache entries with the store.
func (a *API) startCheck(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Samples int        `json:"samples"`
		After   []duration `json:"after"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	plan := coherence.Plan{Samples: body.Samples}
	for _, after := range body.After {
		plan.After = append(plan.After, time.Duration(after))
	}
	id, lasts, err := a.Checker.Begin(r.Context(), plan)
	switch {
	case errors.Is(err, coherence.ErrInvalid):
		problem.BadRequest("%v.", err).Write(w)
	case err != nil:
		problem.Problem{
			Name: "check-failed", Status: http.StatusServiceUnavailable, RetryAfter: 10,
			Title:  "A node cannot run the check",
			Detail: err.Error() + ".",
		}.Write(w)
	default:
		a.writeJSON(w, http.StatusAccepted, map[string]any{"id": id, "lasts": duration(lasts)})
	}
}

// lookBody is one comparison of the sampled entries with the store. After is its offset from the start of the check.
type lookBody struct {
	After  duration `json:"after"`
	Served int      `json:"served"` // entries that the node would serve
	Stale  int      `json:"stale"`  // served entries older than the stored record was at the start
}

// checkBody holds one node's check results.
type checkBody struct {
	Node    string     `json:"node"`
	Sampled int        `json:"sampled"`
	Looks   []lookBody `json:"looks"`
	Done    bool       `json:"done"`
	Error   string     `json:"error,omitempty"`
}

// getCheck returns a check's results so far.
func (a *API) getCheck(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	nodes, done := []checkBody{}, true
	for _, n := range a.Checker.Results(r.Context(), r.PathValue("id")) {
		body := checkBody{Node: n.Node, Sampled: n.Sampled, Looks: []lookBody{}, Done: n.Done, Error: n.Error}
		for _, l := range n.Looks {
			body.Looks = append(body.Looks, lookBody{duration(l.After), l.Served, l.Stale})
		}
		nodes = append(nodes, body)
		done = done && n.Done
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"done": done, "bound": duration(cluster.MaxLag), "nodes": nodes})
}
