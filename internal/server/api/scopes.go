package api

import (
	"errors"
	"net/http"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/sys/redact"
	"klatch/internal/web/problem"
	"klatch/store"
)

// receiptBody is the response to a purge. It lists the nodes that have acknowledged it.
type receiptBody struct {
	Epoch        string   `json:"epoch"`        // the tenant's new epoch
	Acknowledged []string `json:"acknowledged"` // nodes that have acknowledged the purge
	Unconfirmed  []string `json:"unconfirmed"`  // nodes that have not yet done so
	// Bound is the time after which unconfirmed nodes check the store before serving a page.
	Bound duration `json:"bound"`
}

// postScopes invalidates all previously fetched objects in the requested purge scopes, such as tag:red.
func (c call) postScopes() error {
	var body struct {
		Scopes []string `json:"scopes"`
		All    bool     `json:"all"`
	}
	if err := c.readJSON(&body); err != nil {
		return err
	}
	annotateList(c, "scopes", body.Scopes, redact.Name)
	c.annotate(zap.Bool("all", body.All))
	switch {
	case body.All == (len(body.Scopes) > 0):
		return problem.BadRequest(`Give either "scopes", a list such as ["tag:red"], or "all": true.`)
	case slices.Contains(body.Scopes, ""):
		return problem.BadRequest(`A scope must not be empty. Give "all": true for everything.`)
	case body.All:
		body.Scopes = []string{""}
	}
	return c.purgeScopes(body.Scopes, nil, "")
}

// purgeScopes purges the scopes, notifies the subscribers of the paths and the user, if any, and
// responds with a receiptBody.
func (c call) purgeScopes(scopes []string, paths []string, user string) error {
	receipt, err := c.Purges.Purge(c.Context(), c.Space, scopes...)
	switch {
	case errors.Is(err, purge.ErrInvalid):
		return problem.BadRequest("%v.", err)
	case errors.Is(err, purge.ErrBusy), errors.Is(err, purge.ErrClosed):
		return problem.New(http.StatusServiceUnavailable, "busy", "The node is busy",
			"%v. Nothing was purged. Try again, on this node or another.", err).Retry(1)
	case errors.Is(err, store.ErrAmbiguous):
		p := problem.Of(err)
		p.Detail = "The store's response was lost. Send the request again. It is safe to purge twice."
		return p
	case err != nil:
		return err
	}
	if len(paths) > 0 || user != "" {
		c.Announce(c.Space, paths, user)
	}
	resp := receiptBody{
		Epoch:        strconv.FormatUint(receipt.Epoch, 10),
		Acknowledged: []string{},
		Unconfirmed:  append([]string{}, receipt.Unconfirmed...),
		Bound:        duration(cluster.MaxLag),
	}
	for _, m := range c.Membership.Members() {
		if m.Alive && !slices.Contains(receipt.Unconfirmed, m.Name) {
			resp.Acknowledged = append(resp.Acknowledged, m.Name)
		}
	}
	return c.writeJSON(http.StatusOK, resp)
}

// getEpoch returns the current epoch. Given the epoch in which an object was fetched, it also reports whether the
// object is still valid.
func (c call) getEpoch() error {
	query := c.URL.Query()
	epoch, err := c.Purges.Current(c.Context(), c.Space)
	if err != nil {
		return err
	}
	resp := map[string]any{"epoch": strconv.FormatUint(epoch, 10)}
	if query.Has("fetched") {
		fetched, err := strconv.ParseUint(query.Get("fetched"), 10, 64)
		if err != nil {
			return problem.BadRequest("Query parameter fetched: %.32s is not an epoch. "+
				"Send the decimal number from an earlier response.", query.Get("fetched"))
		}
		resp["alive"] = c.Purges.Alive(c.Space, fetched, query["scope"]...)
	} else if query.Has("scope") {
		return problem.BadRequest("Query parameter scope also needs fetched, " +
			"the epoch in which the object was fetched.")
	}
	return c.writeJSON(http.StatusOK, resp)
}
