package api

import (
	"net/http"

	"klatch/internal/node"
)

// tenantHeader selects the tenant on the admin listener. The public listener uses the request's host instead.
const tenantHeader = "Klatch-Tenant"

// Tenant is a node's per-tenant state.
type Tenant = node.Tenant

// finder resolves a request's tenant from its host or its Klatch-Tenant header.
type finder func(*http.Request) (*Tenant, error)

func (a *API) byHost(r *http.Request) (*Tenant, error) { return a.Service.Tenants.ByHost(r.Host) }

func (a *API) byHeader(r *http.Request) (*Tenant, error) {
	return a.Service.Tenants.ByName(r.Header.Get(tenantHeader))
}
