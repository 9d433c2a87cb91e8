package session

import (
	"context"
	"net/http"
	"slices"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

// exchange holds all per-request state in a single allocation, and is also the context.Context that the handler gets.
// Exchanges cannot be reused through a pool, because a handler may keep pointers into one after its request has ended.
type exchange struct {
	context.Context
	request http.Request // the handler's copy of the request, whose context is this exchange
	writer  responseWriter
	current requestState
	turns   sessionhttp.Turns
}

// Value implements context.Context.
func (e *exchange) Value(key any) any {
	if key == (contextKey{}) {
		return &e.current.Current
	}
	if key, ok := key.(*sessionhttp.ContextKey); ok {
		return e.current.tenant.ContextValue(e.Context, key)
	}
	if key == (sessionhttp.TurnsKey{}) {
		return e.current.turns
	}
	return e.Context.Value(key)
}

// String keeps the cookie out of logs when the context is printed.
func (e *exchange) String() string { return "context with a klatch session" }

// GoString is like String, for %#v.
func (e *exchange) GoString() string { return e.String() }

// Serve calls next with the session of the request's cookie available through [From]. Most programs should use
// klatch.Node.Middleware, which also validates the request and applies its tenant's limits.
//
// The session is loaded on first use, and saved, if modified, before the first byte of the response is written. If
// either fails, an error page replaces the handler's response. Nothing is saved if the handler panics.
//
// A handler may use its session and ResponseWriter from multiple goroutines. Only the map returned by
// ResponseWriter.Header needs external synchronization.
func (m *Manager) Serve(w http.ResponseWriter, r *http.Request, next http.Handler) {
	bound := tenantsOf(m).OfRequest(r)
	if outer := enclosing(bound.DB, r); outer != nil && bound.TenantErr == nil {
		outer.serveAgain(w, r, next)
		return
	}
	e := &exchange{Context: r.Context()}
	e.current.arrival = arrival{
		db: bound.DB, readOnly: bound.Policy.ReadOnly(r), request: r, cookies: r.Header["Cookie"], tenant: bound,
		routed: &e.request, writer: &e.writer,
	}
	if len(e.current.cookies) > 0 && !e.current.readOnly {
		e.current.turns = e.turns.Begin(r, &e.request)
	}
	e.current.state = &e.current
	if err := e.current.arrive(); err != nil {
		e.current.turns.End()
		e.current.fail(w, err)
		return
	}
	e.request = *r.WithContext(e)
	e.writer.open(w, &e.current)
	defer copyBack(r, &e.request)
	defer e.writer.release()
	next.ServeHTTP(&e.writer, &e.request)
	e.writer.finish()
}

// enclosing returns the session state that an outer call of Serve has created for r, or nil if there is none to reuse.
// Serve runs twice for one request if a router dispatches the request again, or if the middleware is installed twice.
// With a state of its own, the inner call would wait for the lock that the outer call holds, or set a second cookie.
func enclosing(m *sessiondb.Manager, r *http.Request) *requestState {
	outer, ok := r.Context().Value(contextKey{}).(*Current)
	if !ok {
		return nil
	}
	c := stateOf(outer)
	if c.db != m || c.tenant.TenantErr != nil || !slices.Equal(c.cookies, r.Header["Cookie"]) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.responded {
		return nil
	}
	return c
}

// serveAgain handles a nested call of Serve: it runs next with c, the session state of the outer call. The outer call
// saves the session.
func (c *requestState) serveAgain(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if _, gin := w.(ginWriter); gin && w == c.writer.to { // Gin's Engine.HandleContext has removed our wrapper
		w = c.writer
	}
	if c.exclusive(r, c.readOnly || c.tenant.Policy.ReadOnly(r)) {
		if err := c.Lock(r.Context()); err != nil {
			c.fail(w, err)
			return
		}
	}
	next.ServeHTTP(w, r)
}

// copyBack copies the fields that routers and handlers set, such as Pattern and Form, from inner to r, so that outer
// middleware can read them. inner is the handler's copy of r. Only changed fields are written, because other goroutines
// may be reading r.
func copyBack(r, inner *http.Request) {
	if inner.Pattern != r.Pattern {
		r.Pattern = inner.Pattern
	}
	if inner.RemoteAddr != r.RemoteAddr {
		r.RemoteAddr = inner.RemoteAddr
	}
	if r.Form == nil && inner.Form != nil {
		r.Form = inner.Form
	}
	if r.PostForm == nil && inner.PostForm != nil {
		r.PostForm = inner.PostForm
	}
	if form := inner.MultipartForm; form != nil && form != r.MultipartForm {
		r.MultipartForm = form
		// Remove the form's temporary files when the request ends. net/http does not do so if an outer middleware has
		// copied the request, or if the handler of an HTTP/1 request has panicked.
		context.AfterFunc(r.Context(), func() { _ = form.RemoveAll() }) // net/http ignores the error too
	}
}

// fail responds to a request whose session could not be loaded or saved, and keeps the response out of shared caches.
func (c *requestState) fail(w http.ResponseWriter, err error) {
	limitCaches(w.Header(), true, new([2]string))
	if c.tenant.Policy.OnError != nil {
		c.tenant.Policy.OnError(w, c.request, err)
		return
	}
	status := Status(err)
	if status == http.StatusServiceUnavailable || status == http.StatusLocked {
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, http.StatusText(status), status)
}
