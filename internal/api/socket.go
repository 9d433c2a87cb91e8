package api

import (
	"context"
	"fmt"
	"net/http"

	"klatch/internal/access"
	"klatch/internal/appcache"
	"klatch/internal/budget"
	"klatch/internal/http/socket"
)

// smallBuffersPart divides the size of Options.Buffers into that of the budget for small messages and calls in flight.
// That budget comes out of the room for garbage. If a flood could fill that room, the garbage collector would run
// constantly, scan the stack of each call, and leave no CPU time for other tenants.
const smallBuffersPart = 4

// Middleware is what a listener puts around the API, such as its metrics. The requests on a WebSocket bypass the
// listener, so the API applies the middleware to them itself.
type Middleware func(http.Handler) http.Handler

// socketRoutes returns the operation that opens a WebSocket, whose requests go to handler.
func socketRoutes(handler http.Handler, find finder) Routes {
	open := func(c Call) error {
		return c.api.sockets.Upgrade(c.W, c.Request, socket.Options{
			Handler: handler, Recheck: c.api.recheck(c.tenant, find), Logger: c.api.Service.Logger,
			Memory: budget.Reservation{Budget: c.api.Buffers, SmallBudget: c.api.smallBuffers, Account: c.tenant.Space},
			// A proxy may vouch for these, and it sees only the upgrade request.
			Inherited: []string{
				"Authorization", tenantHeader, memberHeader, "User-Agent", "X-Forwarded-For", "X-Forwarded-Proto",
			},
			Settable: []string{
				sessionHeader, weakSessionHeader, proofHeader, "Klatch-After", lockHeader, memberHeader, keyHeader,
				applicationHeader, rememberHeader, actionHeader, turnHeader, cacheCheckHeader,
				"Accept", "Content-Type", "Prefer", "If-Match", "If-None-Match",
				"Traceparent", "Tracestate", "X-Request-Id",
			},
		})
	}
	return Routes{"GET /v1/socket": ofTenant(access.Read, open).withoutLimits().ofStatus()}
}

// recheck returns [socket.Options.Recheck] for a socket that was opened for a tenant.
func (a *API) recheck(opened *Tenant, find finder) func(*http.Request) (int, bool) {
	return func(r *http.Request) (int, bool) {
		// The tenant's limits may have changed. The lookup waits only while no request for the tenant can be served.
		current, err := find(r)
		if err != nil {
			current = opened // the handler reports the error
		}
		caller, reason := a.Service.Guard.Identify(r)
		if reason != "" || !caller.Allows(access.Read, current.Name) {
			return 0, false
		}
		call := Call{tenant: current}
		return max(call.maxChangeBody(), call.maxTransactionBody(), maxClaimBody, appcache.MaxBodyBytes), true
	}
}

// messageRoutes returns the operations that a request on a WebSocket can reach, in addition to the health checks.
func messageRoutes() Routes {
	all := tenantRoutes()
	delete(all, "GET /v1/events") // a message cannot stream
	for pattern, op := range all {
		all[pattern] = op.allowingBareReads()
	}
	return all
}

// Shutdown closes the WebSockets after their last responses. If ctx is done first, it cancels their requests and
// returns an error.
func (a *API) Shutdown(ctx context.Context) error {
	if err := a.sockets.Shutdown(ctx); err != nil {
		return fmt.Errorf("requests on WebSockets did not end in time: %w", err)
	}
	return nil
}
