package api

import (
	"errors"
	"net/http"

	"klatch/cluster"
	"klatch/internal/admin"
	"klatch/internal/http/problem"
	"klatch/internal/node/agent"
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
		return problem.New(http.StatusConflict, "node-alive", "The node is alive",
			"%s is a live member. To stop it, use klatch drain %[1]s, or POST /v1/cluster/drain?node=%[1]s.", body.Name)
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

// drain makes a node finish its requests, leave the cluster and exit. Unless the query has now, the node first waits
// for load balancers to stop using it. With wait, the response comes once the node has stopped.
func drain(c Call) error {
	now, err := boolParameter(c.query, "now")
	if err != nil {
		return err
	}
	wait, err := boolParameter(c.query, "wait")
	if err != nil {
		return err
	}
	if name := c.query.Get("node"); wait && c.api.Service.HasStopped(name) { // a script may repeat the command
		c.annotate(nameField("member", name))
		return c.reportStop(name, nil)
	}
	name, err := selectedNode(c)
	if err != nil {
		return err
	}
	switch self := name == c.api.Service.Node.Name(); {
	case self && wait:
		return c.drainAndAwaitSelf(!now)
	case self:
		c.api.Service.Node.Drain(!now)
	default:
		if err := c.api.Service.Drain(c.Context(), name, agent.DrainRequest{Now: now}); err != nil {
			return controlFailed(err)
		}
	}
	if wait {
		return c.awaitOther(name)
	}
	return c.writeJSON(http.StatusAccepted, map[string]any{"node": name, "state": "draining"})
}

// setLogLevel changes a node's log level until it restarts.
func setLogLevel(c Call) error {
	var body struct {
		Level string `json:"level"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	if err := admin.CheckLogLevel(body.Level); err != nil {
		return problem.BadRequest(`Field "level": %v.`, err)
	}
	c.annotate(nameField("log_level", body.Level))
	name, err := selectedNode(c)
	if err != nil {
		return err
	}
	change, err := c.api.Service.SetLogLevel(c.Context(), name, body.Level)
	if err != nil {
		return controlFailed(err)
	}
	return c.writeJSON(http.StatusOK, change)
}

// selectedNode returns the live member that the query parameter node names. Only without that parameter is it this
// node, so that an empty variable in a script selects none.
func selectedNode(c Call) (string, error) {
	if !c.query.Has("node") {
		return c.api.Service.Node.Name(), nil
	}
	name := c.query.Get("node")
	c.annotate(nameField("member", name))
	if c.api.Service.HasStopped(name) {
		return "", problem.New(http.StatusConflict, "node-failed", "The node has stopped",
			"%s has shut down, and keeps its place in the store. Start it again or, "+
				"if it will never return, use klatch members remove %[1]s.", name)
	}
	member, err := c.api.Service.Member(name)
	if err != nil {
		return "", problem.New(http.StatusNotFound, "node-unknown", "There is no such node",
			"%.40q is not a member. GET /v1/cluster and klatch members list the members.", name)
	}
	if !member.Alive {
		return "", problem.New(http.StatusConflict, "node-failed", "The node has failed",
			"%s has crashed or is partitioned: check its machine and the network. "+
				"Only if it will never return, use klatch members remove %[1]s.", name)
	}
	return name, nil
}

// controlFailed returns the problem for a failed call to the selected node.
func controlFailed(err error) error {
	return problem.New(http.StatusBadGateway, "node-call-failed", "The node did not confirm the change", "%v.", err)
}
