package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"strings"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/store"
)

// This file finds the session of a request.

// maxCookies limits the session cookies tried per request, since each may cost a store read. A browser sends several if
// the site set them for different paths or domains.
const maxCookies = 4

// Load loads the session now, unless it is already loaded, and resets its idle timeout. Calling it is optional. Having
// no session is not an error. Canceling ctx does not abort the load.
//
// Once Load, or any other method that takes a context, has returned a load error, the handler is responsible for the
// response: it can serve a page for anonymous visitors, for example. The visitor's cookie is left unchanged. A
// streaming handler should call Load before it writes, since an error page cannot replace a response that has started.
func (cur *Current) Load(ctx context.Context) error {
	c := stateOf(cur)
	if c.db == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.access(ctx)
	c.loadReported = true
	return c.loadErr
}

// loadForLogout is like Load, but no other traffic can shed its reads. It repeats an earlier load that was shed,
// or that could not tell whether the session had expired.
func (c *requestState) loadForLogout(ctx context.Context) error {
	c.mu.Lock()
	if (errors.Is(c.loadErr, store.ErrOverloaded) || errors.Is(c.loadErr, record.ErrClockSkew)) && !c.over {
		c.used = false
		c.spare = new(sessiondb.Session)
	}
	c.mu.Unlock()
	return c.Load(sessiondb.ForLogout(ctx))
}

// arrive is called before the handler runs. It loads and locks the session of an exclusive request, whose handler must
// not run without the lock.
func (c *requestState) arrive() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenant.TenantErr != nil && c.exclusive(c.request, c.readOnly) {
		return c.tenant.TenantErr
	}
	if c.tenant.TenantErr != nil || len(c.cookies) == 0 {
		c.spare = nil
		return nil
	}
	c.lastUse = c.db.Now()
	c.began = c.db.Begin(c.lastUse)
	if c.exclusive(c.request, c.readOnly) {
		s, outdated, err := c.load(c.request.Context(), c.spare, true)
		if err != nil {
			return err
		}
		c.attach(s, outdated)
		c.active = true
	}
	c.keepAlive(c.lastUse)
	c.db.Track(c, &c.tracking)
	return nil
}

// exclusive reports whether r locks its session.
func (c *requestState) exclusive(r *http.Request, readOnly bool) bool {
	if readOnly || c.tenant.Policy.Exclusive == nil {
		return !readOnly && c.db.Locking() == sessiondb.Exclusive
	}
	return c.tenant.Policy.Exclusive(r)
}

// access marks the response as personalized, and loads the session on first use. A failed load is final, so that the
// request sees one state throughout. The caller must hold c.mu.
func (c *requestState) access(ctx context.Context) {
	if c.used {
		return
	}
	c.used = true
	c.active = true
	c.loadErr = c.tenant.TenantErr
	if c.spare != nil {
		s, outdated, err := c.load(ctx, c.spare, false)
		if err != nil && ctx.Err() != nil { // a client that disconnects loses no change, and no logout
			detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), sessiondb.SaveTimeout)
			defer cancel()
			s, outdated, err = c.load(detached, c.spare, false)
		}
		if s == nil && err == nil && c.visited != nil { // the request has outlasted the tombstone; see pin
			s = c.visited
			s.Hide()
		}
		c.attach(s, outdated)
		if err != nil {
			c.loadErr = fmt.Errorf("loading the session: %w", err)
		}
	}
	switch {
	case c.visited == nil:
	case c.over:
		c.db.Touch(c.visited, c.db.Now())
		c.visited.Seal(c)
	default:
		c.keepAlive(c.lastUse)
	}
}

// pin finds the session of a slow request that has not used it yet, so that Tick can keep it alive. The handler never
// sees this view: its first use loads the session like any other. The caller must hold c.mu.
func (c *requestState) pin() {
	c.pinning = c.db.Background(sessiondb.SaveTimeout, func(ctx context.Context) {
		s, _, _ := c.load(ctx, new(sessiondb.Session), false) // the first use reports a lasting error
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.spare != nil {
			c.visited = s
		}
	})
}

// attach makes s, which may be nil, the session of the request. The caller must hold c.mu.
func (c *requestState) attach(s *sessiondb.Session, outdated bool) {
	c.spare = nil
	c.session = s
	c.visited = s
	c.wrote = outdated
	if s != nil && s.Held() != nil {
		c.lease = s.Held()
		c.watchUpload(c.request)
	}
}

// Tenant returns the name of the tenant that the request belongs to.
func (cur *Current) Tenant() string {
	c := stateOf(cur)
	if c.db == nil {
		return ""
	}
	if c.tenant.TenantErr != nil {
		c.use() // fails the request, whose response depends on the tenant
		return ""
	}
	return c.db.TenantName()
}

// context returns the request's context.
func (c *requestState) context() context.Context {
	if c.request == nil { // no middleware
		return context.Background()
	}
	return c.request.Context()
}

// wasUsed reports whether the response may depend on the session.
func (c *requestState) wasUsed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// tokens appends up to maxCookies of the request's session cookies to found. Unlike Request.CookiesNamed, it does not
// allocate.
func (c *requestState) tokens(found []sessiondb.Token) []sessiondb.Token {
	for _, line := range c.cookies {
		for pair := range strings.SplitSeq(line, ";") {
			name, value, _ := strings.Cut(textproto.TrimString(pair), "=")
			if textproto.TrimString(name) != c.tenant.Policy.CookieName {
				continue
			}
			if token, ok := sessiondb.ParseToken(strings.Trim(value, `"`)); ok && len(found) < maxCookies {
				found = append(found, token)
			}
		}
	}
	return found
}

// cookieID returns the session ID of the request's first cookie, or "" if it has none.
func (c *requestState) cookieID() string {
	if tokens := c.tokens(nil); len(tokens) > 0 {
		return tokens[0].Secret.ID()
	}
	return ""
}

// load returns the first live session among the request's cookies, or nil, and whether its cookie needs an update. A
// rotated ID is used only as a last resort: the login may have set its cookie for another path, in which case the
// browser sends both. spare is an empty Session that load may use. load does not need c.mu.
func (c *requestState) load(
	ctx context.Context, spare *sessiondb.Session, exclusive bool,
) (_ *sessiondb.Session, outdated bool, _ error) {
	var replaced *sessiondb.Session
	for _, token := range c.tokens(make([]sessiondb.Token, 0, maxCookies)) {
		s, err := c.visit(ctx, spare, token, exclusive)
		switch {
		case errors.Is(err, ErrNotFound):
		case err != nil:
			return nil, false, err
		case s.UnderOldID():
			replaced = cmp.Or(replaced, s)
			spare = new(sessiondb.Session)
		default:
			c.db.Adopt(ctx, s)
			// The new cookie may carry a lower version than the client has seen. At worst the client gets one stale
			// read per change of owner.
			return s, c.db.Outdated(s, token, c.tenant.Policy.Level), nil
		}
	}
	return replaced, false, nil
}

// visit loads the session of one cookie, and locks it if the request is exclusive.
func (c *requestState) visit(
	ctx context.Context, spare *sessiondb.Session, token sessiondb.Token, exclusive bool,
) (*sessiondb.Session, error) {
	if exclusive {
		readEarly(c.request)
		s, err := c.db.Locker().AcquireCookie(ctx, token, c.began)
		if !errors.Is(err, ErrGone) {
			return s, err
		}
	}
	s, err := c.db.LoadCookie(ctx, spare, token, sessiondb.LoadOptions{Level: c.tenant.Policy.Level, Began: c.began})
	if exclusive && err == nil {
		// The cookie has been replaced, so the request runs without the lock. If it saw the old state, a visitor could
		// log in, and then spend his old balance as often as he likes during the grace period.
		s.Hide()
		s.ReadKeys() // so that a login continues from this empty snapshot, and does not restore the balance
	}
	return s, err
}

// keepAlive touches the request's session if it is about to expire. The caller must hold c.mu.
func (c *requestState) keepAlive(now time.Time) {
	if s := cmp.Or(c.session, c.visited); s != nil && s.Saved() {
		c.lastUse = now
		c.db.KeepAlive(s, now)
	}
}

// Tick keeps the session of a slow request alive, so that the request can outlast the idle timeout.
func (c *requestState) Tick() {
	if !c.mu.TryLock() { // the request is saving or waiting for a lock
		return
	}
	defer c.mu.Unlock()
	now := c.db.Now()
	if c.spare != nil && !c.pinning && now.Sub(c.lastUse) >= sessiondb.TickEvery {
		c.pin()
	}
	c.keepAlive(now)
	c.limitHold(now)
	if s := cmp.Or(c.session, c.visited); c.ticked && s != nil && s.Saved() {
		c.db.KeepLatestAlive(s, now)
	}
	c.ticked = true
}

// LateChange reports a change that will not be saved.
func (c *requestState) LateChange() { c.reportLate() }
