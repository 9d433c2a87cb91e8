package api

import (
	"net/http"
	"slices"
	"strings"

	"klatch/internal/server/access"
	"klatch/internal/web/problem"
)

// call is a request from a known caller.
type call struct {
	*API
	find   finder
	caller *access.Token
	scope  access.Scope // the scope that the caller needs
}

// handler checks that the caller has the required scope, and then answers the request. The caller needs the scope for the tenant
// whose data the request reads or changes.
type handler interface {
	serve(call, http.ResponseWriter, *http.Request)
}

// ofTenant handles requests to one tenant: the tenant that the host or the header Klatch-Tenant selects.
type ofTenant func(tenantAPI, http.ResponseWriter, *http.Request)

func (handle ofTenant) serve(c call, w http.ResponseWriter, r *http.Request) {
	t, err := c.find(r)
	name := "" // if the tenant is unknown, only a caller with access to all tenants may learn this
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

// ofNode handles requests to the node or the whole cluster. The caller needs the scope for all tenants.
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

// permit reports whether the caller has the scope for a tenant. If tenant is empty, the caller needs the scope for all tenants.
// If the caller does not have the scope, permit sends an error. Only callers with the scope get the name of the node in a header.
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

// forbid sends the error 403: the caller does not have the scope.
func (c *call) forbid(w http.ResponseWriter, r *http.Request, tenant string) {
	c.Guard.Refuse(r.Context(), r.RemoteAddr, access.OtherScope, c.caller.Name)
	w.Header().Set("WWW-Authenticate", `Bearer realm="klatch", error="insufficient_scope", scope="`+c.scope.String()+`"`)
	problem.Forbidden(c.caller.Name, c.scope.String(), tenant).Write(w)
}

// unauthorized maps the reason of a refusal to the advice for the caller, who has no valid token or certificate.
var unauthorized = map[access.Reason]string{
	access.NoToken:      "Send a token as Authorization: Bearer TOKEN. klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownToken: "This node does not know the token. klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownName:  "The common name of the certificate has no line in the node's token file (api-tokens). Add one, such as: NAME - read",
}

// serve answers a request for one resource.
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

// refuse sends the error 405 and lists the methods that the resource supports.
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
