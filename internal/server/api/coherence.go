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
func (c call) startCheck() error {
	var body struct {
		Samples int        `json:"samples"`
		After   []duration `json:"after"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	plan := coherence.Plan{Samples: body.Samples}
	for _, after := range body.After {
		plan.After = append(plan.After, time.Duration(after))
	}
	id, lasts, err := c.Checker.Begin(c.Context(), plan)
	switch {
	case errors.Is(err, coherence.ErrInvalid):
		return problem.BadRequest("%v.", err)
	case err != nil:
		return problem.New(http.StatusServiceUnavailable, "check-failed", "A node cannot run the check",
			"%v.", err).Retry(10)
	default:
		return c.writeJSON(http.StatusAccepted, map[string]any{"id": id, "lasts": duration(lasts)})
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
func (c call) getCheck() error {
	nodes, done := []checkBody{}, true
	for _, n := range c.Checker.Results(c.Context(), c.PathValue("id")) {
		body := checkBody{Node: n.Node, Sampled: n.Sampled, Looks: []lookBody{}, Done: n.Done, Error: n.Error}
		for _, l := range n.Looks {
			body.Looks = append(body.Looks, lookBody{duration(l.After), l.Served, l.Stale})
		}
		nodes = append(nodes, body)
		done = done && n.Done
	}
	return c.writeJSON(http.StatusOK, map[string]any{"done": done, "bound": duration(cluster.MaxLag), "nodes": nodes})
}
