package api

import (
	"errors"
	"net/http"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/http/problem"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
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

// purge invalidates cached pages on all nodes and then notifies the subscribers of the URLs and the user.
func (c Call) purge() error {
	var body struct {
		purge.Selector
		User string `json:"principal"` // this user's subscribers are notified too
	}
	if err := c.ReadJSON(&body); err != nil {
		return err
	}
	annotateList(c, "urls", body.URLs, redact.URL)
	annotateList(c, "tags", body.Tags, redact.Name)
	annotateList(c, "groups", body.Groups, redact.Name)
	c.Annotate(nameField("prefix", redact.URL(body.Prefix)), zap.Bool("all", body.All))
	body.URLs = c.Upstream.Rules.WithCanonical("", body.URLs)
	scopes, err := body.Scopes()
	if err != nil {
		return problem.BadRequest("%v.", err)
	}
	return c.purgeScopes(scopes, body.Paths(), body.User)
}

// purgeScopes purges the scopes, notifies the subscribers of the paths and the user, if any, and
// responds with a receiptBody.
func (c Call) purgeScopes(scopes []string, paths []string, user string) error {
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
	return c.WriteJSON(http.StatusOK, resp)
}
