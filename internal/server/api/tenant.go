package api

import (
	"net/http"

	"klatch/internal/node"
	"klatch/internal/record"
	"klatch/internal/session"
)

// tenantHeader selects the tenant on the admin listener. The public listener selects it by the host of the request.
const tenantHeader = "Klatch-Tenant"

// Tenant is the state that a node keeps for one tenant.
type Tenant = node.Tenant

// Tenants finds the tenant of a request.
type Tenants interface {
	// ByHost returns the tenant for the host of a request.
	ByHost(host string) (*Tenant, error)
	// ByName returns the tenant with that name. The empty name means the default tenant.
	ByName(name string) (*Tenant, error)
}

// tenantAPI is the API for one tenant and one request.
type tenantAPI struct {
	*API
	*Tenant
	caller    string            // the name of the caller's token
	shown     session.Token     // the value of the header Klatch-Session: see byCookie
	operation *record.Operation // what the request must apply only once: see applyOnce. Nil without an Idempotency-Key
}

// finder finds the tenant of a request, by the host or by the header Klatch-Tenant.
type finder func(*http.Request) (*Tenant, error)

func (a *API) byHost(r *http.Request) (*Tenant, error) { return a.Tenants.ByHost(r.Host) }

func (a *API) byHeader(r *http.Request) (*Tenant, error) {
	return a.Tenants.ByName(r.Header.Get(tenantHeader))
}
