package api

import (
	"net/http"
	"time"

	"klatch/internal/document"
	"klatch/internal/record/near"
	"klatch/internal/record/once"
	"klatch/internal/session"
	"klatch/internal/tenant"
	"klatch/internal/web/problem"
	"klatch/internal/web/traffic"
)

// tenantHeader selects the tenant on the admin listener. The public listener selects it by the host of the request.
const tenantHeader = "Klatch-Tenant"

// Tenant has the sessions and documents of one tenant. Every request reads the first fields, so they are next to each other in
// memory: see tenant.Site.
type Tenant struct {
	Middleware  *session.Middleware // makes the cookies
	Limiter     *tenant.Limiter     // limits the requests to this tenant; nil means no limit
	Sessions    session.Manager     // not a pointer, so that it is in memory next to the other fields
	Consistency near.Level          // for reads without the parameter consistency
	Documents   *document.Manager
	Name        string
	Space       string          // prefix of the tenant's keys, purges and events
	Traffic     *traffic.Tenant // counts the requests; nil: they are not counted
}

// Admit reports whether the tenant may get one more request now. If not, Admit sends an error. If it returns true, call
// Limiter.Release when the request has ended.
func (t *Tenant) Admit(w http.ResponseWriter) bool {
	traffic.Of(w, t.Traffic, t.Space)
	err := t.Limiter.Acquire(time.Now())
	if err != nil {
		if t.Traffic != nil {
			t.Traffic.Limited.Add(1)
		}
		problem.Limited(w, err)
	}
	return err == nil
}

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
	caller    string          // the name of the caller's token
	shown     session.Token   // the value of the header Klatch-Session: see byCookie
	operation *once.Operation // what the request must apply only once: see applyOnce. Nil without an Idempotency-Key
}

// finder finds the tenant of a request, by the host or by the header Klatch-Tenant.
type finder func(*http.Request) (*Tenant, error)

func (a *API) byHost(r *http.Request) (*Tenant, error) { return a.Tenants.ByHost(r.Host) }

func (a *API) byHeader(r *http.Request) (*Tenant, error) {
	return a.Tenants.ByName(r.Header.Get(tenantHeader))
}
