package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	c.used = true
	c.loadOnce(ctx, false)
	c.loadReported = true
	return c.loadErr
}

// lockIfExclusive loads and locks the session of an exclusive request, whose handler must not run without the lock.
func (c *Current) lockIfExclusive() error {
	exclusive := !c.readOnly && c.manager.settings.Locking == Exclusive
	if !c.readOnly && c.mw.Exclusive != nil {
		exclusive = c.mw.Exclusive(c.request)
	}
	if !exclusive {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loadOnce(c.request.Context(), true)
	return c.loadErr
}

// access marks the response as personalized, and loads the session on first use. The caller must hold c.mu.
func (c *Current) access() {
	c.used = true
	if c.spare == nil {
		return
	}
	ctx := c.request.Context()
	if ctx.Err() != nil { // a client that disconnects loses no change, and goroutines may outlive the handler
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
		defer cancel()
	}
	c.loadOnce(ctx, false)
}

// wasUsed reports whether the response may depend on the session.
func (c *Current) wasUsed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// loadOnce loads the session on the first call. A failure is final, so that a request sees one state throughout. The
// caller must hold c.mu.
func (c *Current) loadOnce(ctx context.Context, exclusive bool) {
	spare := c.spare
	if spare == nil {
		return
	}
	c.spare, c.lastUse = nil, c.manager.records.Now()
	switch err := c.load(ctx, spare, exclusive); {
	case err != nil:
		c.loadErr = fmt.Errorf("loading the session: %w", err)
	case c.visited == nil:
	case c.over:
		c.manager.touch(c.visited.stored(), c.lastUse)
		c.visited.seal(c)
	default:
		c.manager.inFlight.add(c)
	}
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

// load loads the first live session among the request's cookies. A rotated ID is used only as a last resort: the login
// may have set its cookie for another path, in which case the browser sends both. spare is an empty Session that load
// may use.
func (c *Current) load(ctx context.Context, spare *Session, exclusive bool) error {
	m := c.manager
	var replaced *Session
	for _, token := range c.tokens(make([]Token, 0, maxCookies)) {
		s, err := c.visit(ctx, spare, token, exclusive)
		switch {
		case errors.Is(err, ErrNotFound):
		case err != nil:
			return err
		case s.record.Successor != nil && s.lease == nil:
			replaced, spare = cmp.Or(replaced, s), new(Session)
		default:
			if c.lease = s.lease; c.lease != nil {
				c.watchUpload(c.request)
			}
			m.adopt(ctx, s)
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
