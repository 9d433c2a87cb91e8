package api

import (
	"cmp"
	"net/http"

	"klatch/internal/record"
	"klatch/internal/server/access"
	"klatch/internal/server/browse"
	"klatch/internal/web/problem"
)

// getTop returns the rankings of the tenant in the Klatch-Tenant header, or of all tenants if there is none.
func (c call) getTop() error {
	tenant := c.Header.Get(tenantHeader)
	if err := c.authorize(access.Admin, tenant); err != nil {
		return err
	}
	if _, err := c.Tenants.ByName(tenant); err != nil {
		return problem.OfTenant(err)
	}
	limit, err := c.positive("limit", record.MaxRanked)
	if err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, c.Browser.Top(c.Context(), tenant, cmp.Or(limit, browse.DefaultTop)))
}
