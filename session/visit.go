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
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/proto"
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
	return c.reportLoad()
}

// loadForLogout is like Load, but its store reads have priority, so that a user can log out of an overloaded node. If
// an earlier load in this request has failed because of overload or a wrong clock, loadForLogout repeats that load.
func (c *requestState) loadForLogout(ctx context.Context) error {
	c.mu.Lock()
	repeatable := errors.Is(c.loadErr, store.ErrOverloaded) || errors.Is(c.loadErr, record.ErrClockSkew)
	if repeatable && c.tenant.TenantErr == nil && !c.responded {
		c.stage = unloaded
		c.loadErr = nil
	}
	c.mu.Unlock()
	return c.Load(monitor.ForLogout(ctx))
}

// arrive is called before the handler runs. On a locked path, it locks and loads the session, because the handler must
// not run without the lock.
func (c *requestState) arrive() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tenant.TenantErr != nil && c.exclusive(c.request, c.readOnly) {
		return c.tenant.TenantErr
	}
	if c.tenant.TenantErr != nil || len(c.cookies) == 0 {
		c.stage = ready
		return nil
	}
	c.keeper.lastUse = c.db.Now()
	c.began = c.db.Sessions.Begin(c.keeper.lastUse)
	if c.exclusive(c.request, c.readOnly) {
		s, outdated, err := c.load(c.request.Context(), &c.storage, true)
		if err != nil {
			return err
		}
		c.attach(s, outdated)
		c.stage = ready
	}
	c.keepAlive(c.keeper.lastUse)
	c.db.InFlight.Track(c, &c.keeper.tracking)
	return nil
}

// exclusive reports whether r locks its session before its handler runs, as on a locked path.
func (c *requestState) exclusive(r *http.Request, readOnly bool) bool {
	if readOnly || c.tenant.Policy.Exclusive == nil {
		return !readOnly && c.db.Settings.Locking == rules.Exclusive
	}
	return c.tenant.Policy.Exclusive(r)
}

// access is called whenever the handler uses the session. The first call loads the session, and marks it as used, which
// keeps the response out of shared caches. A failed load is not repeated: if a second load succeeded, the handler would
// see a guest first and a logged-in user later. The caller must hold c.mu.
func (c *requestState) access(ctx context.Context) {
	if c.stage.used() {
		return
	}
	err := c.tenant.TenantErr
	if c.stage.needsLoad() {
		err = c.loadOnFirstUse(ctx)
	}
	c.stage = inUse
	if err != nil {
		c.failLoad(err)
	}
	switch {
	case c.visited == nil:
	case c.responded:
		c.db.InFlight.Touch(c.visited.Stored(), c.db.Now())
		c.visited.Seal(c)
	default:
		c.keepAlive(c.keeper.lastUse)
	}
}

// loadOnFirstUse loads the session that the request's cookies name, and makes it the request's session. The caller must
// hold c.mu.
func (c *requestState) loadOnFirstUse(ctx context.Context) error {
	s, outdated, err := c.load(ctx, &c.storage, false)
	// If the client has disconnected, load again without its context, so that the handler's changes or its logout can
	// still be saved.
	if err != nil && ctx.Err() != nil {
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), sessiondb.SaveTimeout)
		defer cancel()
		s, outdated, err = c.load(detached, &c.storage, false)
	}
	if s != nil && !c.responded {
		s = c.turns.Take(ctx, c.db, s)
	}
	if s == nil && err == nil && c.visited != nil {
		// The session existed earlier in this slow request, when pin looked it up, but has ended since. The handler
		// gets an empty session that cannot be saved. With no session at all, its next write would start a new one, as
		// if the visitor had never had any.
		s = c.visited
		s.Hide()
	}
	c.attach(s, outdated)
	if err != nil {
		return fmt.Errorf("loading the session: %w", err)
	}
	return nil
}

// pin looks up, in the background, the session of a slow request whose handler has not used it yet. Tick can then keep
// that session from expiring. The handler never sees the values that pin has loaded, because they may be outdated by
// its first use of the session, which loads them again. The caller must hold c.mu.
func (c *requestState) pin() {
	started := c.db.InFlight.Background(sessiondb.SaveTimeout, func(ctx context.Context) {
		// An error is ignored here. If the cause persists, the handler's own load reports it.
		s, _, _ := c.load(ctx, new(sessiondb.Session), false)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.stage.needsLoad() {
			c.visited = s
		}
	})
	if started {
		c.stage = pinned
	}
}

// attach makes s, which may be nil, the session of the request. outdated means that the response must replace the
// browser's cookie. The caller must hold c.mu.
func (c *requestState) attach(s *sessiondb.Session, outdated bool) {
	c.session = s
	c.visited = s
	c.setCookie = outdated
	if s != nil && s.Held() != nil {
		c.lock.lease = s.Held()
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
		// The tenant is unknown. Using the session records that as a failed load, so an error page replaces whatever
		// the handler builds from the empty name.
		c.use()
		return ""
	}
	return proto.TenantName(c.db.Tenant)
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
	return c.stage.used()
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

// cookieID returns the session ID for the first well-formed session cookie in the request, or "" if there is none.
func (c *requestState) cookieID() string {
	if tokens := c.tokens(nil); len(tokens) > 0 {
		return tokens[0].Secret.ID()
	}
	return ""
}

// load returns the first live session among the request's cookies, or nil, and whether its cookie needs an update. A
// cookie whose secret a login has replaced is used only if no other cookie has a session: the login may have set its
// new cookie for another path, and the browser then sends both cookies. spare is an empty Session that load may fill
// instead of allocating one. The caller need not hold c.mu.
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
			// If a sticky session has moved to this node, the browser gets a new cookie that names this node. The
			// session version in the new cookie may be lower than the one in the old cookie, which allows at most one
			// stale read per move.
			return s, c.db.Outdated(s, token, c.tenant.Policy.Level), nil
		}
	}
	return replaced, false, nil
}

// visit loads the session of one cookie. If exclusive is set, it locks the session first.
func (c *requestState) visit(
	ctx context.Context, spare *sessiondb.Session, token sessiondb.Token, exclusive bool,
) (*sessiondb.Session, error) {
	if exclusive {
		readEarly(c.request)
		c.takeTurnBeforeLock(ctx, token)
		s, err := c.db.AcquireCookie(ctx, token, c.began)
		if !errors.Is(err, ErrGone) {
			return s, err
		}
	}
	s, err := c.db.LoadCookie(ctx, spare, token, sessiondb.LoadOptions{Level: c.tenant.Policy.Level, Began: c.began})
	if exclusive && err == nil && !s.Late() {
		// Locking has failed because a login has replaced this cookie's secret, so the request runs without the lock.
		// It began before the login, and could read the session as it was then. Hide those values: a visitor could
		// queue many requests, log in, and then spend the same balance in each of them.
		s.Hide()
		// Count all keys as read. If this request logs in, its new session then starts from the empty values that it
		// has seen, not from the hidden ones with the old balance.
		s.ReadKeys()
	}
	return s, err
}

// takeTurnBeforeLock makes an unlocked action wait for a locked one, instead of losing to it.
func (c *requestState) takeTurnBeforeLock(ctx context.Context, token sessiondb.Token) {
	if !c.turns.MayWait(c.db) {
		return
	}
	if s, err := c.db.LoadCookie(ctx, new(sessiondb.Session), token, sessiondb.LoadOptions{Lazy: true}); err == nil {
		c.turns.Take(ctx, c.db, s)
	}
}

// keepAlive resets the idle timeout of the request's session if the session is about to expire. The caller must hold
// c.mu.
func (c *requestState) keepAlive(now time.Time) {
	if s := cmp.Or(c.session, c.visited); s != nil && s.Saved() {
		c.keeper.lastUse = now
		c.db.InFlight.KeepAlive(s.Stored(), now)
	}
}

// Tick is called every table.TickEvery until the response starts. It keeps the request's session from expiring, so
// that a slow request can outlast the idle timeout, and releases a lock that has been held for too long.
func (c *requestState) Tick() {
	if !c.mu.TryLock() { // the request is saving or waiting for a lock
		return
	}
	defer c.mu.Unlock()
	now := c.db.Now()
	if c.stage == unloaded && now.Sub(c.keeper.lastUse) >= table.TickEvery {
		c.pin()
	}
	c.keepAlive(now)
	c.limitHold(now)
	if s := cmp.Or(c.session, c.visited); c.keeper.ticked && s != nil && s.Saved() {
		c.db.InFlight.KeepLatestAlive(&c.keeper.tracking, s.Stored(), now)
	}
	c.keeper.ticked = true
}

// LateChange is called by the session when the handler modifies it after the request's final save. It reports that the
// change is lost.
func (c *requestState) LateChange() { c.reportLate() }
