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

	// Level says how new the session must be.
	Level Level

	// Locking says whether requests of one session run in parallel. Default: the setting of the manager. An exclusive request
	// locks its session before the handler runs. [Current.Save] and the first byte of the answer release the lock. While the client
	// sends nothing of a large body, the request does not have the lock either.
	Locking Locking
	// Exclusive reports whether a request locks its session. If this function is set, Locking is ignored. Use it to lock only
	// some paths.
	Exclusive func(*http.Request) bool
	// ReadOnly reports whether a request may not change its session. Such a request waits for no lock. If it changes its session,
	// the save fails with ErrReadOnly.
	ReadOnly func(*http.Request) bool

	// OnError writes the whole answer if the session cannot be loaded or saved. The default answers with the status from [Status]
	// and a short text.
	OnError func(http.ResponseWriter, *http.Request, error)

	// OnPlainHTTP is called when SecureAuto sends a cookie without Secure to another machine.
	OnPlainHTTP func(*http.Request)

	// OnLate is called when a handler changes its session after the first byte of the answer has left. Such changes are not
	// saved. OnLate is called at most once for each request. The goroutine that has made the change calls it, perhaps long after
	// the handler has returned.
	OnLate func(*http.Request)
}

// maxCookies limits how many session cookies of one request are tried. A browser sends several if a site has set them for several
// paths or domains. Each cookie may cost a read of the store.
const maxCookies = 4

// Middleware gives each request the session of its cookie. Handlers get this session from [From]. Middleware saves the session
// before the first byte of the answer leaves. If the save fails, the client gets an error page instead of the handler's answer.
// If nothing has changed, nothing is written. If the handler panics, nothing is saved.
//
// A handler may use its session and its ResponseWriter from several goroutines, also after the handler has returned. Only the map
// from ResponseWriter.Header needs a lock, like any map.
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

// exchange has what the middleware needs for one request, in one allocation. It cannot come from a pool, because handlers may use its
// parts after the request. It is also the context that handlers get.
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

// String keeps the cookie out of the log if a program prints its context.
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
	defer a.close() // also if the handler panics
	next.ServeHTTP(a, &e.request)
	_ = a.send(func() error { return nil }) // after an error, send has already sent the error page
}

// fail answers a request whose session could not be loaded or saved. Shared caches must not keep the answer for other visitors.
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

// tokens appends the session cookies of a request to found: at most maxCookies. Unlike Request.CookiesNamed, it does not allocate.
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

// load loads the session of the cookie. If the browser has sent several cookies, load takes the first with a live session. An
// id that a login has replaced comes last: the login may have set its cookie for another path, and the browser sends both. spare is
// an empty session that load may use.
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
			// The new cookie may have a lower version than the client has seen. At worst, the client reads an older state once
			// after each change of the owner.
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
		if !errors.Is(err, ErrGone) { // a login has replaced the id: the old id can only read the session
			return nil, err
		}
	}
	// The load is passive, because Current.finish records the access.
	if s, err = m.loadInto(r.Context(), spare, id, LoadOptions{Level: c.opts.Level, After: token.Version, Passive: true}); err != nil {
		return nil, err
	}
	s.secret, s.remember = token.Secret, token.Remember
	return s, nil
}

// adopt takes over a sticky session if its owner has stopped. The owner is the node to which the balancer sends all requests of
// the session. adopt makes this node the owner, so that the balancer sends further requests here. If adopt fails, the next
// request tries again.
func (m *Manager) adopt(ctx context.Context, s *Session) {
	if !m.settings.Sticky || s.lease != nil || s.record.Successor != nil || s.Route() == m.records.Node || m.opts.Serving(s.Route()) {
		return
	}
	next := m.nextRecord(s.base)
	next.Route, next.FirstIdle = m.records.Node, 0
	next.LastAccess = later(next.LastAccess, m.records.Now())
	key := s.base.Value.key
	if adopted, err := m.write(ctx, key, s.base, next, proto.Touched{Key: key}); err == nil {
		s.base, s.record = adopted, adopted.Value.record
	}
}

// outdated reports whether the client needs a new cookie. One reason is that the old cookie names another node as the owner of
// the session. The other reason is that the old cookie has a higher version than the store. Each request with such a cookie would
// have to read the store.
func (m *Manager) outdated(s *Session, token Token, level Level) bool {
	moved := m.settings.Sticky && s.Route() == m.records.Node && token.Route != m.records.Node
	return moved || level != Local && token.Version > s.Version()
}
