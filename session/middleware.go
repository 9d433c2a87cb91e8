package session

import (
	"context"
	"net/http"
	"slices"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

// exchange holds all per-request state in a single allocation, and doubles as the handler's context. It cannot be
// pooled, because handlers may retain its fields after the request.
type exchange struct {
	context.Context
	request http.Request // with the exchange as its context
	writer  responseWriter
	current requestState
}

// Value implements context.Context.
func (e *exchange) Value(key any) any {
	if key == (contextKey{}) {
		return &e.current.Current
	}
	if key, ok := key.(*sessionhttp.ContextKey); ok {
		return e.current.tenant.ContextValue(e.Context, key)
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
	e.current.state = &e.current
	if err := e.current.arrive(); err != nil {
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

// enclosing returns the session that r already has, because a router dispatches it a second time or the middleware is
// installed twice. A second session would wait for the first one's lock, or compete with its cookie.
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

// serveAgain calls next with the session of the enclosing middleware, which also saves it.
func (c *requestState) serveAgain(w http.ResponseWriter, r *http.Request, next http.Handler) {
	if _, gin := w.(ginWriter); gin && w == c.writer.to { // Engine.HandleContext has reset the context's writer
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

// copyBack copies the fields that routers and handlers set in place from inner, the handler's copy of r, so that outer
// middleware can read them. It writes only those that have changed, because other goroutines may be reading r.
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
		// net/http removes the temporary files only if r is its own request, and on HTTP/1 not after a panic.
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
