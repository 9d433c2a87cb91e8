package api

import (
	"net/http"
	"slices"
	"strings"

	"klatch/internal/server/access"
	"klatch/internal/web/problem"
)

// call is a request from an authenticated caller.
type call struct {
	*API
	find   finder
	caller *access.Token
	scope  access.Scope // required of the caller
}

// handler authorizes a request and then serves it. The caller must hold the required scope on the tenant whose data the
// request accesses.
type handler interface {
	serve(call, http.ResponseWriter, *http.Request)
}

// ofTenant handles requests for the tenant selected by the host or the Klatch-Tenant header.
type ofTenant func(tenantAPI, http.ResponseWriter, *http.Request)

func (handle ofTenant) serve(c call, w http.ResponseWriter, r *http.Request) {
	t, err := c.find(r)
	name := "" // only a caller with access to all tenants may learn that a tenant does not exist
	if err == nil {
		name = t.Name
	}
	if !c.permit(w, r, name) {
		return
	}
	if err != nil {
		problem.OfTenant(err).Write(w)
		return
	}
	if t.Admit(w) {
		defer t.Limiter.Release()
		handle(tenantAPI{API: c.API, Tenant: t, caller: c.caller.Name}, w, r)
	}
}

// ofNode handles node-level and cluster-level requests, which require the scope on all tenants.
type ofNode http.HandlerFunc

func (handle ofNode) serve(c call, w http.ResponseWriter, r *http.Request) {
	if c.permit(w, r, "") {
		handle(w, r)
	}
}

// ofNamedTenant handles requests that name a tenant in the path.
type ofNamedTenant func(call, http.ResponseWriter, *http.Request)

func (handle ofNamedTenant) serve(c call, w http.ResponseWriter, r *http.Request) {
	if c.permit(w, r, r.PathValue("name")) {
		handle(c, w, r)
	}
}

// permit reports whether the caller holds the required scope on tenant, or on all tenants if tenant is empty, and
// writes an error response if not. The node's name is disclosed only to authorized callers.
func (c *call) permit(w http.ResponseWriter, r *http.Request, tenant string) bool {
	if c.scope == access.Anyone {
		return true
	}
	if c.caller.Allows(c.scope, tenant) {
		w.Header().Set("Klatch-Node", c.Node.Name())
		return true
	}
	c.forbid(w, r, tenant)
	return false
}

// forbid responds with 403 to a caller that lacks the scope.
func (c *call) forbid(w http.ResponseWriter, r *http.Request, tenant string) {
	c.Guard.Refuse(r.Context(), r.RemoteAddr, access.OtherScope, c.caller.Name)
	w.Header().Set("WWW-Authenticate",
		`Bearer realm="klatch", error="insufficient_scope", scope="`+c.scope.String()+`"`)
	problem.Forbidden(c.caller.Name, c.scope.String(), tenant).Write(w)
}

// unauthorized maps each cause of an authentication failure to advice for the caller.
var unauthorized = map[access.Reason]string{
	access.NoToken: "Send a token as Authorization: Bearer TOKEN. " +
		"klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownToken: "This node does not know the token. " +
		"klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownName: "The common name of the certificate has no line in the node's token file (api-tokens). " +
		"Add one, such as: NAME - read",
}

// serve authenticates a request and dispatches it by method.
func (a *API) serve(m methods, find finder, w http.ResponseWriter, r *http.Request) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	wanted, ok := m[method]
	if !ok {
		m.refuse(w, r)
		return
	}
	c := call{API: a, find: find, scope: wanted.scope}
	if wanted.scope != access.Anyone {
		var reason access.Reason
		if c.caller, reason = a.Guard.Identify(r); reason != "" {
			a.Guard.Refuse(r.Context(), r.RemoteAddr, reason, "")
			w.Header().Set("WWW-Authenticate", `Bearer realm="klatch"`)
			problem.Unauthorized(unauthorized[reason]).Write(w)
			return
		}
	}
	if _, ok := wanted.handle.(repeatableHandler); !ok && method != http.MethodGet && r.Header[keyHeader] != nil {
		problem.NotRepeatable().Write(w)
		return
	}
	wanted.handle.serve(c, w, r)
}

// refuse responds with 405 and lists the allowed methods.
func (m methods) refuse(w http.ResponseWriter, r *http.Request) {
	allowed := make([]string, 0, len(m)+1)
	for name := range m {
		allowed = append(allowed, name)
	}
	if _, ok := m[http.MethodGet]; ok {
		allowed = append(allowed, http.MethodHead)
	}
	slices.Sort(allowed)
	list := strings.Join(allowed, ", ")
	w.Header().Set("Allow", list)
	problem.MethodNotAllowed(r.Method, list).Write(w)
}
