package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/http/inbound"
	"klatch/internal/http/problem"
	"klatch/internal/http/traffic"
	"klatch/internal/node"
	"klatch/internal/tenant"
	"klatch/proto"
)

// Operation is one method of one path.
type Operation struct {
	subject    subject
	scope      access.Scope // required of the caller, on the subject
	handle     Handler
	parameters []string   // the query parameters that it accepts, or anyQuery
	repeatable bool       // it accepts Idempotency-Key, which all other writes reject
	recorded   bool       // with that header, it writes an idempotency record; see applyOnce
	byCookie   bool       // the Klatch-Session header identifies the session
	unlimited  bool       // it does not count towards the tenant's limits and traffic
	valueFree  bool       // see withoutValues
	audited    bool       // see Routes.audited
	bare       bool       // see allowingBareReads
	writes     proto.Kind // if set, it is shed on arrival while the store cannot keep up with such writes
	logout     logout
	cacheLane  *tenant.CacheLane // if set, it counts towards those limits, and not towards those of the sessions
}

// subject is what an operation acts on.
type subject int

const (
	wholeNode      subject = iota // the node or the cluster; requires the scope on all tenants
	selectedTenant                // the tenant selected by the host or the Klatch-Tenant header
	namedTenant                   // the tenant named in the path
)

// anyQuery, in place of an operation's parameters, leaves the query to the handler, which validates or ignores it.
const anyQuery = "*"

// OfNode returns an operation on the node or the cluster.
func OfNode(scope access.Scope, handle Handler, parameters ...string) Operation {
	return Operation{scope: scope, handle: handle, parameters: parameters}
}

// ofTenant returns an operation on the data of the selected tenant.
func ofTenant(scope access.Scope, handle Handler, parameters ...string) Operation {
	return Operation{subject: selectedTenant, scope: scope, handle: handle, parameters: parameters}
}

// OfTenantJSON returns an operation on the selected tenant whose request and response are JSON objects.
func OfTenantJSON[In, Out any](
	scope access.Scope, handle func(context.Context, *node.Tenant, In) (Out, error),
) Operation {
	return ofTenant(scope, func(c Call) error {
		var in In
		if err := c.readJSON(&in); err != nil {
			return err
		}
		out, err := handle(c.Context(), c.tenant, in)
		if err != nil {
			return err
		}
		return c.writeJSON(http.StatusOK, out)
	})
}

// feature returns an operation that serves a feature of the admin service, on the cluster or the selected tenant.
func feature(need admin.Permission, handle Handler, parameters ...string) Operation {
	if need.OfTenant {
		return ofTenant(need.Scope, handle, parameters...)
	}
	return OfNode(need.Scope, handle, parameters...)
}

// ofNamedTenant returns an operation on the tenant that {name} in the path stands for.
func ofNamedTenant(scope access.Scope, handle Handler) Operation {
	return Operation{subject: namedTenant, scope: scope, handle: handle}
}

// repeatable returns a write to the selected tenant that is applied at most once if it has an Idempotency-Key.
func repeatable(handle Handler, parameters ...string) Operation {
	op := ofChange(handle, parameters...)
	op.recorded = true
	return op
}

// ofChange returns a write whose body is a [change]. Its handler takes care of the Idempotency-Key.
func ofChange(handle Handler, parameters ...string) Operation {
	op := ofTenant(access.Write, handle, parameters...)
	op.repeatable = true
	return op
}

// ofCache returns an operation on the application caches of the selected tenant.
func ofCache(lane tenant.CacheLane, handle Handler) Operation {
	op := ofTenant(access.Write, handle)
	op.cacheLane = &lane
	return op
}

// withCookie adapts an operation on /v1/sessions/{id} to /v1/session.
func (op Operation) withCookie() Operation {
	op.byCookie = true
	return op
}

// withoutLimits declares a cheap operation that idle clients poll. They would otherwise use up a small rate limit.
func (op Operation) withoutLimits() Operation {
	op.unlimited = true
	return op
}

// withoutValues declares a read whose response has no session attribute, document or cached value. Only such a read
// leaves no audit line on the admin listener.
func (op Operation) withoutValues() Operation {
	op.valueFree = true
	return op
}

// allowingBareReads declares that a read needs none of klatch's headers, even on a node without tokens. Its response
// must have no stored data, unless the request cannot come from a URL alone; see inbound.IsDeliberate.
func (op Operation) allowingBareReads() Operation {
	op.bare = true
	return op
}

// ofStatus declares a read whose response describes the nodes, and has no stored data.
func (op Operation) ofStatus() Operation { return op.withoutValues().allowingBareReads() }

// writing declares the kind of record that an operation creates or changes.
func (op Operation) writing(kind proto.Kind) Operation {
	op.writes = kind
	return op
}

// loggingOut declares when an operation ends sessions.
func (op Operation) loggingOut(when logout) Operation {
	op.logout = when
	return op
}

// run serves an authorized call. The audit encloses the replay of a write, whose response has the session's current
// values.
func (op Operation) run(c Call) error {
	if op.audited {
		return c.withAudit(op.applyOrReplay)
	}
	return op.applyOrReplay(c)
}

// applyOrReplay applies the operation, unless the call's Idempotency-Key shows that it has been applied before.
func (op Operation) applyOrReplay(c Call) error {
	if op.recorded && c.Request.Header[keyHeader] != nil {
		return c.applyOnce(op.apply)
	}
	return op.apply(c)
}

// apply validates the names of the query parameters and calls the handler.
func (op Operation) apply(c Call) error {
	if !slices.Contains(op.parameters, anyQuery) {
		if err := c.knownParameters(op.parameters...); err != nil {
			return err
		}
	}
	return op.handle(c)
}

// unauthorized maps each cause of an authentication failure to advice for the caller.
var unauthorized = map[access.Reason]string{
	access.NoToken: "Send a token as Authorization: Bearer TOKEN. " +
		"klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownToken: "This node does not know the token. " +
		"klatch token new makes one, with its line for the node's token file (api-tokens).",
	access.UnknownName: "The common name of the certificate has no line in the node's token file (api-tokens). " +
		"Add one, such as: NAME - read",
	access.RemovedCA: "The CA of the certificate has been removed from the node's tls.client-ca. " +
		"Connect again with a certificate from a CA in that file.",
}

// dispatch selects the operation for the request's method, authenticates the caller and serves the request.
func (c Call) dispatch(m methods, find finder) error {
	op, ok := m[c.Request.Method]
	if !ok {
		allowed := strings.Join(slices.Sorted(maps.Keys(m)), ", ")
		c.SetHeader("Allow", allowed)
		return problem.MethodNotAllowed(c.Request.Method, allowed)
	}
	c.id = c.Request.PathValue("id")
	if c.Request.URL.RawQuery != "" {
		c.query = c.Request.URL.Query()
	}
	if op.scope == access.Anyone {
		return op.run(c)
	}
	if err := c.checkAddressee(); err != nil {
		return err
	}
	var reason access.Reason
	c.Caller, reason = c.api.Service.Guard.Identify(c.Request)
	if reason != "" {
		c.api.Service.Guard.Refuse(c.Request.RemoteAddr, reason, "")
		c.SetHeader("WWW-Authenticate", `Bearer realm="klatch"`)
		if reason == access.RemovedCA { // only a new connection can present another certificate
			c.SetHeader("Connection", "close")
		}
		return problem.New(http.StatusUnauthorized, "unauthorized", "The caller is unknown", "%s", unauthorized[reason])
	}
	if c.isRead() && !op.bare && c.api.Service.Guard.Open() && !inbound.IsDeliberate(c.Request) {
		return problem.New(http.StatusForbidden, "bare-request", "The request needs a header",
			`Add the header "Klatch-Client: NAME", with any name. Without tokens, a node shows no stored data to a `+
				`bare GET, because an application on its host may fetch a URL that a visitor has supplied.`)
	}
	if !op.repeatable && !c.isRead() && c.Request.Header[keyHeader] != nil {
		return problem.BadRequest("This request does not support Idempotency-Key: " +
			"it manages a lock, a cache, tenants or the cluster. No changes were made. Send it without the header.")
	}
	tenant := ""
	switch op.subject {
	case selectedTenant:
		return c.serveTenant(op, find)
	case namedTenant:
		tenant = c.Request.PathValue("name")
	}
	if err := c.authorize(op.scope, op.subject, tenant); err != nil {
		return err
	}
	return c.withMemory(op.run)
}

// serveTenant serves an operation on the selected tenant's data, within that tenant's limits.
func (c Call) serveTenant(op Operation, find finder) (err error) {
	if c.tenant, err = find(c.Request); err != nil {
		// Only a caller with access to all tenants may learn that a tenant does not exist.
		return cmp.Or[error](c.authorize(op.scope, op.subject, ""), problem.OfTenant(err))
	}
	if err := c.authorize(op.scope, op.subject, c.tenant.Name); err != nil {
		return err
	}
	application, err := c.application()
	if err != nil {
		return err
	}
	c.sessions = c.tenant.Sessions.For(application)
	if op.unlimited {
		return op.run(c)
	}
	traffic.Of(c.W, c.tenant.Traffic)
	limiter, err := c.admit(op)
	if _, limited := errors.AsType[tenant.LimitError](err); limited {
		c.tenant.Reject(c.W, c.Request, err)
		return nil
	}
	if err != nil {
		return err
	}
	defer limiter.Release()
	if op.byCookie {
		if err := c.readCookie(); err != nil {
			return err
		}
	}
	if slices.Contains(op.parameters, "confirm") {
		if c.confirm, err = boolParameter(c.query, "confirm"); err != nil {
			return err
		}
	}
	return c.withMemory(op.run)
}

// authorize returns an error unless the caller holds scope on tenant, or on all tenants if tenant is empty. The node's
// name is disclosed only to authorized callers.
func (c Call) authorize(scope access.Scope, on subject, tenant string) error {
	if c.api.Service.Allows(c.Request, c.Caller, scope, tenant) {
		c.SetHeader("Klatch-Node", c.api.Service.Node.Name())
		return nil
	}
	c.SetHeader("WWW-Authenticate", fmt.Sprintf(`Bearer realm="klatch", error="insufficient_scope", scope="%s"`, scope))
	needed := fmt.Sprintf("%s for all tenants", scope)
	if tenant != "" {
		needed = fmt.Sprintf("%s or %s:%s", scope, scope, tenant)
	}
	advice := "Use another token, or add the scope to its line in the node's token file (api-tokens)."
	if own := c.Caller.FirstTenant(scope); own != "" && on == selectedTenant {
		// The caller has probably selected the wrong tenant. A wider scope would put its data there.
		advice = fmt.Sprintf("It is valid for the tenant %s, but does not select it. Put one of that tenant's hosts "+
			"in the node's URL or, on the admin address, use --tenant or %s.", own, tenantHeader)
	}
	return problem.New(http.StatusForbidden, "forbidden", "The token does not allow this",
		"Token %s lacks the scope %s. %s", c.Caller.Name, needed, advice)
}
