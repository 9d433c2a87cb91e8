package session

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/textproto"
	"strings"

	"klatch/proto"
)

// MiddlewareOptions configure [Manager.Middleware]. The zero value is a safe default.
type MiddlewareOptions struct {
	CookieName string        // default "klatch"
	Path       string        // default "/"
	Domain     string        // default: only the host that sets the cookie
	SameSite   http.SameSite // default Lax
	Secure     Secure        // default SecureAuto

	// Level is the consistency level for loading the session.
	Level Level

	// Locking controls whether a session's requests run concurrently. It defaults to the manager's setting. An
	// exclusive request locks its session before the handler runs, and unlocks it on [Current.Save] or when the
	// response starts. The lock is also released while the upload of a large body is stalled.
	Locking Locking
	// Exclusive reports whether a request should lock its session. If set, it overrides Locking. Use it to lock only
	// some paths.
	Exclusive func(*http.Request) bool
	// ReadOnly reports whether a request is forbidden to modify its session. Read-only requests never wait for the
	// lock; saving a change fails with ErrReadOnly.
	ReadOnly func(*http.Request) bool

	// OnError writes the entire response when the session cannot be loaded or saved. The default sends the code from
	// [Status] with a short message.
	OnError func(http.ResponseWriter, *http.Request, error)

	// OnPlainHTTP is called when SecureAuto sends a non-Secure cookie to a non-loopback client.
	OnPlainHTTP func(*http.Request)

	// OnLate is called when a handler modifies its session after the response has started. Such changes are not saved.
	// It is called at most once per request, on the goroutine that made the change, possibly long after the handler has
	// returned.
	OnLate func(*http.Request)
}

// maxCookies limits the session cookies tried per request, since each may cost a store read. A browser sends several if
// the site set them for different paths or domains.
const maxCookies = 4

// Middleware loads the session identified by each request's cookie and makes it available through [From]. A modified
// session is saved before the first byte of the response is written; if the save fails, an error page replaces the
// handler's response. Nothing is saved if the handler panics.
//
// A handler may use its session and ResponseWriter from multiple goroutines, even after it has returned. Only the map
// returned by ResponseWriter.Header needs external synchronization.
func (m *Manager) Middleware(opts MiddlewareOptions) func(http.Handler) http.Handler {
	mw := NewMiddleware(opts)
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { mw.Serve(m, next, w, r) })
	}
}

// Middleware holds middleware options with their defaults applied. It is separate from [Manager] because tenants
// without settings of their own share one Middleware.
type Middleware struct{ opts MiddlewareOptions }

// NewMiddleware applies the defaults to opts.
func NewMiddleware(opts MiddlewareOptions) *Middleware {
	if opts.CookieName == "" {
		opts.CookieName = "klatch"
	}
	if opts.Path == "" {
		opts.Path = "/"
	}
	if opts.SameSite == 0 {
		opts.SameSite = http.SameSiteLaxMode
	}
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
	session Session // for the first cookie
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

// Serve is [Manager.Middleware] for one request.
func (mw *Middleware) Serve(m *Manager, next http.Handler, w http.ResponseWriter, r *http.Request) {
	opts, e := &mw.opts, &exchange{Context: r.Context()}
	e.current = Current{manager: m, readOnly: opts.ReadOnly(r), request: r, opts: opts, lastUse: m.records.Now()}
	if err := e.current.load(&e.session); err != nil {
		opts.fail(w, r, err)
		return
	}
	m.inFlight.add(&e.current)
	e.request = *r.WithContext(e)
	e.writer = responseWriter{to: w, request: r, opts: opts, current: &e.current}
	a := &e.writer
	if len(w.Header()) > 0 {
		a.header = maps.Clone(w.Header())
	}
	defer a.close() // runs even if the handler panics
	next.ServeHTTP(a, &e.request)
	_ = a.send(func() error { return nil }) // on error, send has already written the error page
}

// fail responds to a request whose session could not be loaded or saved, and keeps the response out of shared caches.
func (opts *MiddlewareOptions) fail(w http.ResponseWriter, r *http.Request, err error) {
	limitCaches(w.Header(), true, new([2]string))
	opts.OnError(w, r, err)
}

// exclusive reports whether a request locks its session before the handler runs.
func (m *Manager) exclusive(r *http.Request, opts *MiddlewareOptions) bool {
	switch {
	case opts.Exclusive != nil:
		return opts.Exclusive(r)
	case opts.Locking != DefaultLocking:
		return opts.Locking == Exclusive
	default:
		return m.settings.Locking == Exclusive
	}
}

// tokens appends up to maxCookies of the request's session cookies to found. Unlike Request.CookiesNamed, it does not
// allocate.
func (opts *MiddlewareOptions) tokens(found []Token, r *http.Request) []Token {
	for _, line := range r.Header["Cookie"] {
		for pair := range strings.SplitSeq(line, ";") {
			name, value, _ := strings.Cut(textproto.TrimString(pair), "=")
			if textproto.TrimString(name) != opts.CookieName {
				continue
			}
			if token, ok := ParseToken(strings.Trim(value, `"`)); ok && len(found) < maxCookies {
				found = append(found, token)
			}
		}
	}
	return found
}

// load loads the first live session among the request's cookies. A rotated ID is used only as a last resort: the login
// may have set its cookie for another path, in which case the browser sends both. spare is an empty Session that load
// may use.
func (c *Current) load(spare *Session) error {
	m, r, opts := c.manager, c.request, c.opts
	exclusive := !c.readOnly && m.exclusive(r, opts)
	var replaced *Session
	for _, token := range opts.tokens(make([]Token, 0, maxCookies), r) {
		s, err := c.visit(spare, token, exclusive)
		switch {
		case errors.Is(err, ErrNotFound):
		case err != nil:
			return err
		case s.record.Successor != nil && s.lease == nil:
			replaced, spare = cmp.Or(replaced, s), new(Session)
		default:
			if c.lease = s.lease; c.lease != nil {
				c.watchUpload(r)
			}
			m.adopt(r.Context(), s)
			// The new cookie may carry a lower version than the client has seen. At worst the client gets one stale
			// read per change of owner.
			c.wrote = m.outdated(s, token, opts.Level)
			c.session, c.visited = s, s
			return nil
		}
	}
	c.session, c.visited = replaced, replaced
	return nil
}

// visit loads the session of one cookie, and locks it if the request is exclusive.
func (c *Current) visit(spare *Session, token Token, exclusive bool) (s *Session, err error) {
	m, r, id := c.manager, c.request, token.Secret.ID()
	if exclusive {
		readEarly(r)
		lease, err := m.Locker().Acquire(r.Context(), id, LeaseOptions{After: token.Version})
		if err == nil {
			lease.session.secret, lease.session.remember = token.Secret, token.Remember
			return lease.session, nil
		}
		if !errors.Is(err, ErrGone) { // on ErrGone the ID was rotated, and grants only read access
			return nil, err
		}
	}
	// Load passively; Current.finish records the access.
	opts := LoadOptions{Level: c.opts.Level, After: token.Version, Passive: true}
	if s, err = m.loadInto(r.Context(), spare, id, opts); err != nil {
		return nil, err
	}
	s.secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// adopt takes over a sticky session whose owner has stopped serving, so that the load balancer routes the session's
// further requests to this node. On failure, the next request tries again.
func (m *Manager) adopt(ctx context.Context, s *Session) {
	if !m.settings.Sticky || s.lease != nil || s.record.Successor != nil ||
		s.Route() == m.records.Node || m.opts.Serving(s.Route()) {
		return
	}
	next := m.nextRecord(s.base)
	next.Route, next.FirstIdle = m.records.Node, 0
	next.LastAccess = later(next.LastAccess, m.records.Now())
	key := s.base.Value.key
	if adopted, err := m.write(ctx, key, s.base, next, proto.Touched{Key: key}); err == nil {
		s.base, s.record = adopted, adopted.Value.Session
	}
}

// outdated reports whether the client needs a new cookie: either the cookie names another node as the session's owner,
// or its version is ahead of the store's and would force a store read on every request.
func (m *Manager) outdated(s *Session, token Token, level Level) bool {
	moved := m.settings.Sticky && s.Route() == m.records.Node && token.Route != m.records.Node
	return moved || level != Local && token.Version > s.Version()
}
