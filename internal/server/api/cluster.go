package api

import (
	"errors"
	"fmt"
	"net/http"

	"klatch/cluster"
	"klatch/internal/web/problem"
	"klatch/store"
)

// memberBody is the JSON representation of a cluster member.
type memberBody struct {
	Name    string `json:"name"`
	Address string `json:"address"` // gossip address
	HTTP    string `json:"http"`
	Admin   string `json:"admin"`
	Release string `json:"release"`
	State   string `json:"state"`
	Self    bool   `json:"self"`
}

func (a *API) getCluster(w http.ResponseWriter, r *http.Request) {
	ready, state := a.Node.Ready()
	members := []memberBody{}
	for _, m := range a.Membership.Members() {
		members = append(members, memberBody{
			Name:    m.Name,
			Address: m.Address,
			HTTP:    m.Meta.HTTP,
			Admin:   m.Meta.Admin,
			Release: m.Meta.Release,
			State:   m.StateName(),
			Self:    m.Self,
		})
	}
	a.writeJSON(w, http.StatusOK, map[string]any{
		"node":     a.Node.Name(),
		"ready":    ready,
		"state":    state,
		"members":  members,
		"store":    a.Node.DescribeStore(r.Context()),
		"problems": a.problems(),
	})
}

func (a *API) getOverview(w http.ResponseWriter, r *http.Request) {
	a.writeJSON(w, http.StatusOK, a.Overview(r.Context()))
}

func (a *API) joinCluster(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Addresses []string `json:"addresses"`
	}
	if !a.readJSON(w, r, &body) {
		return
	}
	if len(body.Addresses) == 0 || len(body.Addresses) > 64 {
		problem.BadRequest(`Field "addresses" must list 1 to 64 gossip addresses, such as "10.0.0.7:7946".`).Write(w)
		return
	}
	joined, err := a.Membership.Join(r.Context(), body.Addresses...)
	if err != nil && joined == 0 {
		problem.Problem{
			Name: "join-failed", Status: http.StatusBadGateway, Title: "No node could be joined",
			Detail: err.Error() + ". Give the gossip address of a running node of this cluster.",
		}.Write(w)
		return
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"joined": joined})
}

// removeMember permanently removes a failed node from every node's member list.
func (a *API) removeMember(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Name string `json:"name"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	if body.Name == "" {
		problem.BadRequest(`Field "name" must be the name of a node.`).Write(w)
		return
	}
	err := a.Membership.RemoveMember(r.Context(), body.Name)
	refused, permanent := errors.AsType[*store.RefusedError](err)
	switch {
	case errors.Is(err, cluster.ErrAlive):
		problem.Problem{
			Name: "node-alive", Status: http.StatusConflict, Title: "The node is alive",
			Detail: fmt.Sprintf("%s is a live member. To stop it, use its own admin address: "+
				"klatch leave --admin %s, or POST /v1/cluster/leave.", body.Name, a.adminOf(body.Name)),
		}.Write(w)
	case errors.Is(err, cluster.ErrNotMissed):
		problem.Problem{
			Name: "node-not-missed", Status: http.StatusNotFound, Title: "There is no such node to remove",
			Detail: fmt.Sprintf("%.40q is not among the failed nodes. GET /v1/cluster and klatch members list them.",
				body.Name),
		}.Write(w)
	case permanent: // not retryable
		problem.Problem{
			Name: "removal-refused", Status: http.StatusConflict, Title: "The node remains a member of the store",
			Detail: "It cannot be removed, because " + refused.Reason + ".",
		}.Write(w)
	case err != nil:
		problem.Problem{
			Name: "not-forgotten", Status: http.StatusServiceUnavailable, RetryAfter: 1,
			Title:  "Not all nodes have removed the failed node",
			Detail: err.Error() + ". Try again.",
		}.Write(w)
	default:
		a.writeJSON(w, http.StatusOK, map[string]any{"forgotten": body.Name})
	}
}

// adminOf returns the admin address of a member.
func (a *API) adminOf(name string) string {
	for _, m := range a.Membership.Members() {
		if m.Name == name && m.Meta.Admin != "" {
			return m.Meta.Admin
		}
	}
	return "URL"
}

// leave returns a handler that makes this node drain its requests, leave the cluster and exit.
func (a *API) leave(waitForBalancers bool) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		a.Node.Drain(waitForBalancers)
		a.writeJSON(w, http.StatusAccepted, map[string]any{"node": a.Node.Name(), "state": "draining"})
	}
}
