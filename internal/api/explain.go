package api

import (
	"cmp"
	"net/http"

	"klatch/internal/access"
	"klatch/internal/http/problem"
	"klatch/internal/membership/inspect"
)

// explain tells how the HTTP cache would handle a request. It is a POST, so that cookies stay out of URLs and logs.
func (c Call) explain() error {
	var request inspect.CacheRequest
	if err := c.ReadJSON(&request); err != nil {
		return err
	}
	r, err := request.HTTP(c.Context())
	if err != nil {
		return problem.BadRequest("The request to explain is invalid: %v.", err)
	}
	found, err := c.Tenants.ByHost(r.Host)
	if err != nil {
		return cmp.Or[error](c.Authorize(access.Read, ""), problem.OfTenant(err))
	}
	if !c.Caller.Allows(access.Read, found.Name) {
		return c.Authorize(access.Read, "") // which does not disclose the tenant's name
	}
	explanation, err := c.Explain(c.Context(), inspect.CacheQuery{Tenant: found.Name, Request: request})
	if err != nil {
		return problem.New(http.StatusServiceUnavailable, "no-cache", "No HTTP cache is available",
			"The request cannot be explained: %v.", err)
	}
	return c.WriteJSON(http.StatusOK, explanation)
}
