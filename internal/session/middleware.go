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

// Serve calls next with the session that m holds for the request.
func (mw *Middleware) Serve(m *Manager, next http.Handler, w http.ResponseWriter, r *http.Request) {
	e := &exchange{Context: r.Context()}
	e.current = Current{manager: m, readOnly: mw.ReadOnly(r), request: r, mw: mw, lastUse: m.records.Now()}
	if err := e.current.load(&e.session); err != nil {
		e.current.fail(w, err)
		return
	}
	m.inFlight.add(&e.current)
	e.request = *r.WithContext(e)
	e.writer = responseWriter{to: w, current: &e.current}
	a := &e.writer
	if len(w.Header()) > 0 {
		a.header = maps.Clone(w.Header())
	}
	defer a.close() // runs even if the handler panics
	next.ServeHTTP(a, &e.request)
	_ = a.send(func() error { return nil }) // on error, send has already written the error page
}

// fail responds to a request whose session could not be loaded or saved, and keeps the response out of shared caches.
func (c *Current) fail(w http.ResponseWriter, err error) {
	limitCaches(w.Header(), true, new([2]string))
	c.mw.OnError(w, c.request, err)
}

// tokens appends up to maxCookies of the request's session cookies to found. Unlike Request.CookiesNamed, it does not
// allocate.
func (mw *Middleware) tokens(found []Token, r *http.Request) []Token {
	for _, line := range r.Header["Cookie"] {
		for pair := range strings.SplitSeq(line, ";") {
			name, value, _ := strings.Cut(textproto.TrimString(pair), "=")
			if textproto.TrimString(name) != mw.CookieName {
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
	m, r := c.manager, c.request
	exclusive := !c.readOnly && m.settings.Locking == Exclusive
	if !c.readOnly && c.mw.Exclusive != nil {
		exclusive = c.mw.Exclusive(r)
	}
	var replaced *Session
	for _, token := range c.mw.tokens(make([]Token, 0, maxCookies), r) {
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
			c.wrote = m.outdated(s, token, c.mw.Level)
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
	opts := LoadOptions{Level: c.mw.Level, After: token.Version, Passive: true}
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
	if adopted, err := m.rewrite(ctx, s.base, next, proto.Touched{Key: s.base.Value.key}); err == nil {
		s.base, s.record = adopted, adopted.Value.Session
	}
}

// outdated reports whether the client needs a new cookie: either the cookie names another node as the session's owner,
// or its version is ahead of the store's and would force a store read on every request.
func (m *Manager) outdated(s *Session, token Token, level Level) bool {
	moved := m.settings.Sticky && s.Route() == m.records.Node && token.Route != m.records.Node
	return moved || level != Local && token.Version > s.Version()
}
