package sessiondb

import (
	"cmp"
	"context"
	"net/http"
	"slices"
)

// MiddlewareOptions configure a [Middleware]. The zero value is a safe default.
type MiddlewareOptions struct {
	CookieName string        // default "klatch"
	Path       string        // default "/"
	Domain     string        // default: only the host that sets the cookie
	SameSite   http.SameSite // default Lax
	Secure     Secure        // default SecureAuto

	// Level is the consistency level for loading the session.
	Level Level

	// Exclusive reports whether a request locks its session. If set, it overrides Settings.Locking, for example to lock
	// only some paths. An exclusive request locks its session before the handler runs, and unlocks it on [Current.Save]
	// or when the response starts. The lock is also released while the upload of a large body is stalled.
	Exclusive func(*http.Request) bool
	// ReadOnly reports whether a request is forbidden to modify its session. Read-only requests never wait for the
	// lock; saving a change fails with ErrReadOnly.
	ReadOnly func(*http.Request) bool

	// OnError writes the entire response when the session cannot be loaded or saved. The default sends the code from
	// [Status] with a short message.
	OnError func(http.ResponseWriter, *http.Request, error)

	// OnPlainHTTP is called when SecureAuto sends a non-Secure cookie to a non-loopback client.
	OnPlainHTTP func(*http.Request)

	// OnInvalid is called when a handler tries to store a value that cannot be encoded, in case it ignores the error.
	OnInvalid func(*http.Request, error)

	// OnLate is called when a handler modifies its session after the response has started. Such changes are not saved.
	// It is called at most once per request, on the goroutine that made the change, possibly long after the handler has
	// returned.
	OnLate func(*http.Request)
}

// Middleware makes the session identified by each request's cookie available through [From]. The session is loaded on
// first use, and saved, if modified, before the first byte of the response is written. If either fails, an error page
// replaces the handler's response. Nothing is saved if the handler panics.
//
// A handler may use its session and ResponseWriter from multiple goroutines. Only the map returned by
// ResponseWriter.Header needs external synchronization. The session remains safe to use after the handler has returned,
// and so does the ResponseWriter, except where responseWriter.release leaves it open.
//
// A Middleware is separate from [Manager], because tenants without settings of their own share one.
type Middleware struct{ MiddlewareOptions }

// NewMiddleware applies the defaults to opts.
func NewMiddleware(opts MiddlewareOptions) *Middleware {
	opts.CookieName = cmp.Or(opts.CookieName, "klatch")
	opts.Path = cmp.Or(opts.Path, "/")
	opts.SameSite = cmp.Or(opts.SameSite, http.SameSiteLaxMode)
	if opts.OnError == nil {
		opts.OnError = plainError
	}
	if opts.ReadOnly == nil {
		opts.ReadOnly = func(*http.Request) bool { return false }
	}
	return &Middleware{opts}
}

// exchange holds all per-request state in a single allocation, and doubles as the handler's context. It cannot be
// pooled, because handlers may retain its fields after the request.
type exchange struct {
	context.Context
	request http.Request // with the exchange as its context
	writer  responseWriter
	current Current
	session Session // see Current.spare
}

// Value implements context.Context.
func (e *exchange) Value(key any) any {
	if key == (contextKey{}) {
		return &e.current
	}
	return e.Context.Value(key)
}

// String keeps the cookie out of logs when the context is printed.
func (e *exchange) String() string { return "context with a klatch session" }

// GoString is like String, for %#v.
func (e *exchange) GoString() string { return e.String() }

// Serve calls next with the session that m holds for the request.
func (mw *Middleware) Serve(m *Manager, next http.Handler, w http.ResponseWriter, r *http.Request) {
	if outer := enclosing(m, r); outer != nil {
		mw.serveAgain(outer, next, w, r)
		return
	}
	mw.serve(m, nil, next, w, r)
}

// ServeWithoutTenant is like Serve for a request whose tenant could not be determined. Its session fails to load with
// err, so only a handler that does not use it succeeds. m supplies the settings.
func (mw *Middleware) ServeWithoutTenant(
	m *Manager, err error, next http.Handler, w http.ResponseWriter, r *http.Request,
) {
	mw.serve(m, err, next, w, r)
}

func (mw *Middleware) serve(m *Manager, tenantErr error, next http.Handler, w http.ResponseWriter, r *http.Request) {
	e := &exchange{Context: r.Context()}
	e.current = Current{
		manager: m, readOnly: mw.ReadOnly(r), request: r, cookies: r.Header["Cookie"], mw: mw,
		writer: &e.writer, spare: &e.session, tenantErr: tenantErr,
	}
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
func enclosing(m *Manager, r *http.Request) *Current {
	c, ok := r.Context().Value(contextKey{}).(*Current)
	if !ok || c.manager != m || !slices.Equal(c.cookies, r.Header["Cookie"]) {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return nil
	}
	return c
}

// serveAgain calls next with the session of the enclosing middleware, which also saves it.
func (mw *Middleware) serveAgain(c *Current, next http.Handler, w http.ResponseWriter, r *http.Request) {
	if _, gin := w.(ginWriter); gin && w == c.writer.to { // Engine.HandleContext has reset the context's writer
		w = c.writer
	}
	if mw.exclusive(c.manager, r, c.readOnly || mw.ReadOnly(r)) {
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
func (c *Current) fail(w http.ResponseWriter, err error) {
	limitCaches(w.Header(), true, new([2]string))
	c.mw.OnError(w, c.request, err)
}
