package api

import (
	"errors"
	"net/http"
	"slices"
	"strconv"

	"klatch/cluster"
	"klatch/internal/cache/purge"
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
func (a tenantAPI) postScopes(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Scopes []string `json:"scopes"`
		All    bool     `json:"all"`
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	switch {
	case body.All == (len(body.Scopes) > 0):
		problem.BadRequest(`Give either "scopes", a list such as ["tag:red"], or "all": true.`).Write(w)
		return
	case slices.Contains(body.Scopes, ""):
		problem.BadRequest(`A scope must not be empty. Give "all": true for everything.`).Write(w)
		return
	case body.All:
		body.Scopes = []string{""}
	}
	a.purgeScopes(w, r, body.Scopes, func() {})
}

// purgeScopes purges the scopes, calls then, and responds with a receiptBody.
func (a tenantAPI) purgeScopes(w http.ResponseWriter, r *http.Request, scopes []string, then func()) {
	receipt, err := a.Purges.Purge(r.Context(), a.Space, scopes...)
	if err != nil {
		purgeProblem(err).Write(w)
		return
	}
	then()
	resp := receiptBody{
		Epoch:        strconv.FormatUint(receipt.Epoch, 10),
		Acknowledged: []string{},
		Unconfirmed:  []string{},
		Bound:        duration(cluster.MaxLag),
	}
	resp.Unconfirmed = append(resp.Unconfirmed, receipt.Unconfirmed...)
	for _, m := range a.Membership.Members() {
		if m.Alive && !slices.Contains(receipt.Unconfirmed, m.Name) {
			resp.Acknowledged = append(resp.Acknowledged, m.Name)
		}
	}
	a.writeJSON(w, http.StatusOK, resp)
}

func purgeProblem(err error) problem.Problem {
	switch {
	case errors.Is(err, purge.ErrInvalid):
		return problem.BadRequest("%v.", err)
	case errors.Is(err, purge.ErrBusy), errors.Is(err, purge.ErrClosed):
		return problem.Problem{
			Name: "busy", Status: http.StatusServiceUnavailable, Title: "The node is busy", RetryAfter: 1,
			Detail: err.Error() + ". Nothing was purged. Try again, on this node or another.",
		}
	case errors.Is(err, store.ErrAmbiguous):
		p := problem.Of(err)
		p.Detail = "The store's response was lost. Send the request again. It is safe to purge twice."
		return p
	default:
		return problem.Of(err)
	}
}

// getEpoch returns the current epoch. Given the epoch in which an object was fetched, it also reports whether the
// object is still valid.
func (a tenantAPI) getEpoch(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "scope", "fetched") {
		return
	}
	query := r.URL.Query()
	epoch, err := a.Purges.Current(r.Context(), a.Space)
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	resp := map[string]any{"epoch": strconv.FormatUint(epoch, 10)}
	if query.Has("fetched") {
		fetched, err := strconv.ParseUint(query.Get("fetched"), 10, 64)
		if err != nil {
			problem.BadRequest("Query parameter fetched: %.32s is not an epoch. "+
				"Send the decimal number from an earlier response.", query.Get("fetched")).Write(w)
			return
		}
		resp["alive"] = a.Purges.Alive(a.Space, fetched, query["scope"]...)
	} else if query.Has("scope") {
		problem.BadRequest("Query parameter scope also needs fetched, " +
			"the epoch in which the object was fetched.").Write(w)
		return
	}
	a.writeJSON(w, http.StatusOK, resp)
}
