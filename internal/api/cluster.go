package api

import (
	"cmp"
	"errors"
	"net/http"

	"klatch/cluster"
	"klatch/internal/http/problem"
	"klatch/internal/telemetry/redact"
	"klatch/store"
)

func (c Call) getCluster() error {
	return c.writeJSON(http.StatusOK, c.api.Service.Status(c.Context()))
}

func (c Call) getOverview() error {
	return c.writeJSON(http.StatusOK, c.api.Service.Overview(c.Context()))
}

func getTimeline(c Call) error {
	return c.writeJSON(http.StatusOK, map[string]any{"events": c.api.Service.Timeline.Events()})
}

func getStore(c Call) error {
	return c.writeJSON(http.StatusOK, c.api.Service.Store(c.Context()))
}

func (c Call) getMetrics() error {
	c.api.Metrics.ServeHTTP(c.W, c.Request)
	return nil
}

func (c Call) joinCluster() error {
	var body struct {
		Addresses []string `json:"addresses"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	if len(body.Addresses) == 0 || len(body.Addresses) > 64 {
		return problem.BadRequest(`Field "addresses" must list 1 to 64 gossip addresses, such as "10.0.0.7:7946".`)
	}
	annotateList(c, "addresses", body.Addresses, redact.Name)
	joined, err := c.api.Service.Cluster.Join(c.Context(), body.Addresses...)
	if err != nil && joined == 0 {
		return problem.New(http.StatusBadGateway, "join-failed", "No node could be joined",
			"%v. Give the gossip address of a running node of this cluster.", err)
	}
	return c.writeJSON(http.StatusOK, map[string]any{"joined": joined})
}

// removeMember permanently removes a failed node from every node's member list.
func (c Call) removeMember() error {
	var body struct {
		Name string `json:"name"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	if body.Name == "" {
		return problem.BadRequest(`Field "name" must be the name of a node.`)
	}
	c.annotate(nameField("member", body.Name))
	err := c.api.Service.Cluster.RemoveMember(c.Context(), body.Name)
	refused, permanent := errors.AsType[*store.RefusedError](err)
	switch {
	case errors.Is(err, cluster.ErrAlive):
		member, _ := c.api.Service.Member(body.Name) // it may have left since
		return problem.New(http.StatusConflict, "node-alive", "The node is alive",
			"%s is a live member. To stop it, use its own admin address: "+
				"klatch drain --admin %s, or POST /v1/cluster/drain.",
			body.Name, cmp.Or(member.DialAddress(member.Meta.Admin), "URL"))
	case errors.Is(err, cluster.ErrNotMissed):
		return problem.New(http.StatusNotFound, "node-unknown", "There is no such node to remove",
			"%.40q is not among the failed nodes. GET /v1/cluster and klatch members list them.", body.Name)
	case permanent: // not retryable
		return problem.New(http.StatusConflict, "removal-refused", "The node remains a member of the store",
			"It cannot be removed, because %s.", refused.Reason)
	case err != nil:
		return problem.New(http.StatusServiceUnavailable, "removal-incomplete",
			"Not all nodes have removed the failed node", "%v. Try again.", err).Retry(1)
	default:
		return c.writeJSON(http.StatusOK, map[string]any{"removed": body.Name})
	}
}

// drain makes this node finish its requests, leave the cluster and exit. Unless the query has now, the node first waits
// for load balancers to stop using it.
func (c Call) drain() error {
	now, err := boolParameter(c.query, "now")
	if err != nil {
		return err
	}
	c.api.Service.Node.Drain(!now)
	return c.writeJSON(http.StatusAccepted, map[string]any{"node": c.api.Service.Node.Name(), "state": "draining"})
}
