package api

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/budget"
	"klatch/internal/http/problem"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
)

// Call is one request to the API. It is passed by value, which keeps it off the heap.
type Call struct {
	Request *http.Request
	W       http.ResponseWriter
	Caller  *access.Token // nil if the operation needs no token

	api       *API
	id        string              // {id} in the path, or the ID of the cookie's session
	query     url.Values          // nil if the URL has none
	tenant    *Tenant             // nil unless the operation acts on the selected tenant
	sessions  *sessiondb.Manager  // the tenant's, for the application that the request names
	cookie    sessiondb.Token     // from the Klatch-Session header; see readCookie
	operation *record.Operation   // nil without an Idempotency-Key; see applyOnce
	held      *budget.Reservation // nil outside withMemory
	confirm   bool                // the query parameter; see settle

	auditFields *[]zap.Field // nil unless the call is an audited write; see withAudit
}

// Context returns the request's context.
func (c Call) Context() context.Context { return c.Request.Context() }

// isRead reports whether the request's method is one that changes nothing.
func (c Call) isRead() bool {
	return c.Request.Method == http.MethodGet || c.Request.Method == http.MethodHead
}

// Handler serves a call. It either writes the response, or returns an error for [Call.respond] to write.
type Handler func(Call) error

// handle adapts a handler to net/http.
func (a *API) handle(h Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { Call{api: a, Request: r}.respond(w, h) }
}

// respond runs h with w as the response writer, and writes its error, if any, as a problem document.
func (c Call) respond(w http.ResponseWriter, h Handler) {
	c.W = w
	switch err := h(c); {
	case errors.Is(err, errEncoding):
		http.Error(w, "internal error", http.StatusInternalServerError)
	case err != nil:
		p := problem.Of(c.api.BlameCPU(err))
		p.ClusterWide = c.api.isClusterWide(p)
		p.Write(w)
	}
}

// SetTimeout sets the request's timeout, replacing any earlier one.
func (c *Call) SetTimeout(timeout time.Duration) context.CancelFunc {
	client, again := c.Context().Value(clientKey{}).(context.Context)
	if again {
		SetResponseDeadline(c.W, c.Request, timeout)
	} else {
		client = c.Context()
		SetDeadlines(c.W, c.Request, timeout)
	}
	ctx := &timeoutContext{client: client, deadline: time.Now().Add(timeout)}
	c.Request = c.Request.WithContext(ctx)
	return ctx.cancel
}

// SetDeadlines keeps a slow client from holding a request much longer than timeout. Call it before reading the body.
func SetDeadlines(w http.ResponseWriter, r *http.Request, timeout time.Duration) {
	// At the end of an HTTP/1 body, net/http clears the read deadline and keeps reading to detect a disconnect. If that
	// read timed out, it would cancel the context of all later requests on the connection.
	if r.ContentLength != 0 || r.ProtoMajor == 2 {
		// Some test connections do not support deadlines; their requests end when the connection closes.
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(timeout))
	}
	SetResponseDeadline(w, r, timeout)
}

// SetResponseDeadline gives a handler timeout from now to produce its response. It replaces any earlier write deadline.
func SetResponseDeadline(w http.ResponseWriter, r *http.Request, timeout time.Duration) {
	if r.ProtoMajor == 2 { // the listener paces connections, but a stream can block on its own
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(timeout + responseTimeout))
	}
}

// knownParameters rejects unknown query parameters, so that a typo is not silently ignored.
func (c Call) knownParameters(known ...string) error {
	for name := range c.query {
		if len(known) == 0 {
			return problem.BadRequest("Query parameter %.64q is unknown here. This request takes no parameters.", name)
		}
		if !slices.Contains(known, name) {
			return problem.BadRequest("Query parameter %.64q is unknown here. Known: %s.",
				name, strings.Join(known, ", "))
		}
	}
	return nil
}

// boolParameter parses a boolean query parameter. It is true if present without a value, and false if absent.
func boolParameter(query url.Values, name string) (bool, error) {
	if query.Get(name) == "" {
		return query.Has(name), nil
	}
	value, err := strconv.ParseBool(query.Get(name))
	if err != nil {
		return false, problem.BadRequest("Query parameter %s: use true or false.", name)
	}
	return value, nil
}

// SetHeader sets a response header.
func (c Call) SetHeader(name, value string) { c.W.Header().Set(name, value) }

// setUnconfirmed sets the Klatch-Unconfirmed header to the nodes that have not acknowledged the change,
// unless the call waits for them.
func (c Call) setUnconfirmed(nodes []string) {
	if len(nodes) > 0 && !c.confirm {
		c.SetHeader("Klatch-Unconfirmed", strings.Join(nodes, ", "))
	}
}

// settle waits, if the request asks for it, until no node can serve the state from before its write. saved is nil after
// a logout.
func (c Call) settle(saved *sessiondb.Session) {
	if c.confirm {
		c.sessions.SettleSave(saved)
	}
}

// noContent responds with 204.
func (c Call) noContent() error {
	c.W.WriteHeader(http.StatusNoContent)
	return nil
}

func (c Call) notFound() error { return problem.NotFound(c.Request.URL.Path) }

// write responds with a status and a body.
func (c Call) write(status int, body []byte) error {
	if len(body) > budget.Small {
		if c.held == nil {
			c.held = c.newReservation()
			defer c.held.Release()
		}
		if err := c.reserveResponse(len(body)); err != nil {
			return err
		}
	}
	c.W.WriteHeader(status)
	_, _ = c.W.Write(body) // fails only if the client is gone
	return nil
}
