package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strings"

	"klatch/proto"
)

// This file finds the session of a request.

// maxCookies limits the session cookies tried per request, since each may cost a store read. A browser sends several if
// the site set them for different paths or domains.
const maxCookies = 4

// Load loads the session unless that has already happened, and returns the error, if any. The caller then has to handle
// that error: the middleware no longer replaces the response with an error page.
func (c *Current) Load(ctx context.Context) error {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.access(ctx)
	c.loadReported = true
	return c.loadErr
}

// arrive is called before the handler runs. It loads and locks the session of an exclusive request, whose handler must
// not run without the lock.
func (c *Current) arrive() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenantErr != nil && c.mw.exclusive(c.manager, c.request, c.readOnly) {
		return c.tenantErr
	}
	if c.tenantErr != nil || len(c.cookies) == 0 {
		c.spare = nil
		return nil
	}
	c.lastUse = c.manager.records.Now()
	if c.mw.exclusive(c.manager, c.request, c.readOnly) {
		s, outdated, err := c.load(c.request.Context(), c.spare, true)
		if err != nil {
			return err
		}
		c.attach(s, outdated)
		c.active = true
	}
	c.manager.inFlight.add(c)
	return nil
}

// exclusive reports whether r locks its session.
func (mw *Middleware) exclusive(m *Manager, r *http.Request, readOnly bool) bool {
	if readOnly || mw.Exclusive == nil {
		return !readOnly && m.settings.Locking == Exclusive
	}
	return mw.Exclusive(r)
}

// access marks the response as personalized, and loads the session on first use. A failed load is final, so that the
// request sees one state throughout. The caller must hold c.mu.
func (c *Current) access(ctx context.Context) {
	if c.used {
		return
	}
	c.used, c.active, c.loadErr = true, true, c.tenantErr
	if c.spare != nil {
		s, outdated, err := c.load(ctx, c.spare, false)
		if err != nil && ctx.Err() != nil { // a client that disconnects loses no change, and no logout
			detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
			defer cancel()
			s, outdated, err = c.load(detached, c.spare, false)
		}
		c.attach(s, outdated)
		if err != nil {
			c.loadErr = fmt.Errorf("loading the session: %w", err)
		}
	}
	switch {
	case c.visited == nil:
	case c.over:
		c.manager.touch(c.visited.stored(), c.manager.records.Now())
		c.visited.seal(c)
	default:
		c.keepAlive(c.lastUse)
	}
}

// preload loads the session of a slow request in the background, in case the handler uses it later. Otherwise, a login
// in another tab or the idle timeout could invalidate the cookie in the meantime; the handler would then start a new
// session, whose cookie logs the user out. The caller must hold c.mu.
func (c *Current) preload() {
	c.preloaded = c.manager.background(saveTimeout, func(ctx context.Context) {
		s, outdated, err := c.load(ctx, new(Session), false)
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil && c.spare != nil && !c.over { // after an error, the first use tries again
			c.attach(s, outdated)
		}
	})
}

// attach makes s, which may be nil, the session of the request. The caller must hold c.mu.
func (c *Current) attach(s *Session, outdated bool) {
	c.spare, c.session, c.visited, c.wrote = nil, s, s, outdated
	if s != nil && s.lease != nil {
		c.lease = s.lease
		c.watchUpload(c.request)
	}
}

// Tenant returns the name of the request's tenant.
func (c *Current) Tenant() string {
	if c.manager == nil {
		return ""
	}
	if c.tenantErr != nil {
		c.use() // fails the request, whose response depends on the tenant
		return ""
	}
	return proto.TenantName(c.manager.tenant)
}

// context returns the request's context.
func (c *Current) context() context.Context {
	if c.request == nil { // no middleware
		return context.Background()
	}
	return c.request.Context()
}

// wasUsed reports whether the response may depend on the session.
func (c *Current) wasUsed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// tokens appends up to maxCookies of the request's session cookies to found. Unlike Request.CookiesNamed, it does not
// allocate.
func (c *Current) tokens(found []Token) []Token {
	for _, line := range c.cookies {
		for pair := range strings.SplitSeq(line, ";") {
			name, value, _ := strings.Cut(textproto.TrimString(pair), "=")
			if textproto.TrimString(name) != c.mw.CookieName {
				continue
			}
			if token, ok := ParseToken(strings.Trim(value, `"`)); ok && len(found) < maxCookies {
				found = append(found, token)
			}
		}
	}
	return found
}

// load returns the first live session among the request's cookies, or nil, and whether its cookie needs an update. A
// rotated ID is used only as a last resort: the login may have set its cookie for another path, in which case the
// browser sends both. spare is an empty Session that load may use. load does not need c.mu.
func (c *Current) load(ctx context.Context, spare *Session, exclusive bool) (_ *Session, outdated bool, _ error) {
	var replaced *Session
	for _, token := range c.tokens(make([]Token, 0, maxCookies)) {
		s, err := c.visit(ctx, spare, token, exclusive)
		switch {
		case errors.Is(err, ErrNotFound):
		case err != nil:
			return nil, false, err
		case s.record.Successor != nil && s.lease == nil:
			replaced = cmp.Or(replaced, s)
			spare = new(Session)
		default:
			c.manager.adopt(ctx, s)
			// The new cookie may carry a lower version than the client has seen. At worst the client gets one stale
			// read per change of owner.
			return s, c.manager.outdated(s, token, c.mw.Level), nil
		}
	}
	return replaced, false, nil
}

// visit loads the session of one cookie, and locks it if the request is exclusive.
func (c *Current) visit(ctx context.Context, spare *Session, token Token, exclusive bool) (s *Session, err error) {
	m, id := c.manager, token.Secret.ID()
	if exclusive {
		readEarly(c.request)
		lease, err := m.Locker().Acquire(ctx, id, LeaseOptions{After: token.Version})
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
	if s, err = m.loadInto(ctx, spare, id, opts); err != nil {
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
