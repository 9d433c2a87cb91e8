package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/proto"
)

// saveTimeout limits how long a save may take.
const saveTimeout = 10 * time.Second

// Current is the session of one HTTP request. [From] returns it. It is safe for concurrent use, also after the request.
//
// The middleware saves the session before the first byte of the answer leaves. Later changes are not saved: they are reported to
// MiddlewareOptions.OnLate, and a call that can return an error returns ErrLate.
type Current struct {
	manager  *Manager // nil without the middleware
	readOnly bool     // the request may not change the session
	request  *http.Request
	opts     *MiddlewareOptions
	late     atomic.Bool // the handler has tried to change the session after the answer had begun

	// mu guards the fields below. A save holds mu, so each change by another goroutine comes either before or after the save.
	mu      sync.Mutex
	session *Session  // nil if the visitor has none
	visited *Session  // the session that the request's cookie names
	ended   *Session  // the session that the next save deletes, after a logout
	lease   *Lease    // the lock of the session, if the request has it
	lockErr error     // why the request has lost the lock; the next save fails with it
	login   *Login    // if set, the next save gives the session a new secret
	wrote   bool      // the client gets a new cookie
	used    bool      // the handler has used the session, so its answer may be personal
	over    bool      // the answer has begun
	lastUse time.Time // when the request arrived, or a later time at which it was under way

	part          *inFlightShard // guards before and after, its list of requests under way
	before, after *Current
}

type contextKey struct{}

// From returns the session of a request. It is never nil. If the visitor has no session, the first value that is set begins one.
// Until then nothing is stored, and no cookie is set.
//
// A request that did not pass the middleware has an empty session, which cannot be changed: Set and Save return ErrNoMiddleware.
func From(r *http.Request) *Current { return FromContext(r.Context()) }

// FromContext is [From] for code that has only the context of the request, such as a GraphQL resolver.
func FromContext(ctx context.Context) *Current {
	if c, ok := ctx.Value(contextKey{}).(*Current); ok {
		return c
	}
	warnNoMiddleware()
	return &Current{}
}

// warnNoMiddleware logs a warning once, because methods such as Add return no error. It uses the default logger, because the
// logger of the node is not known here.
var warnNoMiddleware = sync.OnceFunc(func() {
	slog.Warn("klatch: session.From called outside the session middleware; changes will not be saved")
})

// Tenant returns the name of the tenant that the request belongs to.
func (c *Current) Tenant() string {
	if c.manager == nil {
		return ""
	}
	name, _, _ := strings.Cut(c.manager.tenant, "~") // the part after "~" is not in the name; see proto.Tenant.Space
	return name
}

// ID returns the id of the session for a [Manager] and the HTTP API, or "" if the session was never saved. The id is no secret:
// the cookie has another value. A login changes the id.
func (c *Current) ID() string {
	if s := c.use(); s != nil && s.stored() != nil {
		return s.ID()
	}
	return ""
}

// User returns the user that Login was called with, or "" if the visitor is not logged in.
func (c *Current) User() string {
	if s := c.use(); s != nil {
		return s.User()
	}
	return ""
}

// Version returns the version of the saved values, or zero if there are none. If a client sends this version to the HTTP API, the
// answer shows no older state.
func (c *Current) Version() proto.Version {
	if s := c.use(); s != nil {
		return s.Version()
	}
	return 0
}

// SetTimeouts sets how long the session lives. idle is the longest time without a request, and absolute is the total time. Zero
// leaves a limit as it is, and Never removes it. SetTimeouts fails with ErrInvalid if a limit is shorter than a second.
func (c *Current) SetTimeouts(idle, absolute time.Duration) (err error) {
	late := c.edit(func(s *Session) { err = s.SetTimeouts(idle, absolute) })
	return cmp.Or(err, late)
}

// Remember sets whether the browser keeps the session cookie after it is closed, until the absolute timeout of the session or for 400
// days. By default the cookie ends with the browser. Call it before Login, with the answer to "Remember me". The session itself
// still ends by its limits: set them with SetTimeouts.
func (c *Current) Remember(yes bool) error {
	return c.edit(func(s *Session) {
		if s.Remember(yes) && s.stored() != nil {
			c.mu.Lock()
			c.wrote = true
			c.mu.Unlock()
		}
	})
}

// Login binds the session to a user and saves it. The session gets a new secret. So an attacker who has planted or read the old
// cookie cannot use the new session. The values stay.
//
// Set values before you call Login: later changes need a second save.
func (c *Current) Login(ctx context.Context, user string) error {
	if user == "" {
		return fmt.Errorf("%w: login requires a user name", ErrInvalid)
	}
	if err := c.edit(func(*Session) {}); err != nil {
		return err
	}
	if err := c.rotate(Login{User: user}); err != nil {
		return err
	}
	return c.Save(ctx)
}

// Logout deletes the session on all nodes, and the cookie. If the browser has sent several session cookies, Logout deletes all of
// these sessions. Values that are set afterwards begin a new session.
func (c *Current) Logout(ctx context.Context) error {
	gone := false
	err := c.beforeResponse(func() {
		gone = c.manager != nil && c.visited == nil
		c.end()
	})
	if err == nil && gone { // this may be the retry of a logout with an unknown outcome
		err = c.deleteCookies(ctx, "")
	}
	if err != nil {
		return err
	}
	return c.Save(ctx)
}

// LogoutEverywhere deletes all sessions of the user, on all devices. If the visitor is not logged in, it does the same as Logout.
func (c *Current) LogoutEverywhere(ctx context.Context) error {
	if user := c.User(); user != "" && !c.readOnly {
		if err := c.edit(func(*Session) {}); err != nil {
			return err
		}
		// The names of unconfirmed nodes are not needed: after three seconds at the latest, these nodes check each read with the
		// store.
		if _, err := c.manager.Users().RevokeAll(ctx, user); err != nil {
			return err
		}
	}
	return c.Logout(ctx) // last, because a second call after an error of RevokeAll needs the user
}

// Lock locks the session. No other request on any node can change the session until Save or the first byte of the answer. Lock
// waits while another request has the lock. Then the session shows the newest saved state, with the changes of this request on
// top.
//
// Read the body of the request before you call Lock. Otherwise a slow client keeps the lock.
//
// A second call does nothing. A session that was never saved needs no lock, because no other request has its cookie: Lock returns
// nil and does not ask the store.
//
// After an error, the request does not have the lock. Lock returns an error of the store, or one of these:
//
//   - ErrLocked: another request has kept the lock for longer than Settings.LeaseWait.
//   - ErrGone: the session has ended.
//   - ErrReadOnly: the request may not change the session.
//   - ErrLate: the answer has begun.
//   - ErrNoMiddleware: the request did not pass the middleware.
func (c *Current) Lock(ctx context.Context) (err error) {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used = true
	switch {
	case c.over:
		return ErrLate
	case c.readOnly:
		return ErrReadOnly
	case c.lease != nil, c.session == nil, c.session.stored() == nil:
		return nil
	}
	if c.lease, err = c.manager.Locker().lock(ctx, c.session); err != nil {
		return fmt.Errorf("locking the session: %w", err)
	}
	return nil
}

// Save saves the session now, and releases its lock. Without this call the middleware saves before the answer leaves. Call Save
// to handle an error yourself. If the save fails, the unsaved changes are dropped.
//
// Save fails with ErrLate if the handler has changed the session, logged in or logged out after the answer had begun. To change a
// session during a stream, use [Manager.Update]. The save goes on if ctx ends, so no change is lost when the client disconnects.
func (c *Current) Save(ctx context.Context) error {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over && (c.unsaved() || c.late.Load()) {
		return ErrLate
	}
	err := c.save(ctx)
	c.unlock()
	return err
}

// use returns the session, or nil if the visitor has none. It also notes that the answer may be personal.
func (c *Current) use() *Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used = true
	return c.session
}

// edit changes the session. If the visitor has no session, edit begins one.
func (c *Current) edit(change func(*Session)) error {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	c.used = true
	var err error
	if c.session == nil && !c.over {
		c.session, err = c.begin(Draft{})
	}
	s, over := c.session, c.over
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if s != nil {
		change(s)
	}
	if over {
		c.reportLate()
		return ErrLate
	}
	return nil
}

// begin returns a new session. Until the visitor comes back with the cookie, its idle timeout is at most Settings.FirstIdle.
func (c *Current) begin(draft Draft) (*Session, error) {
	s, err := c.manager.Start(draft)
	if err == nil {
		s.record.FirstIdle = max(c.manager.settings.FirstIdle, 0)
	}
	return s, err
}

// rotate makes the next save give the session a new secret.
func (c *Current) rotate(login Login) error {
	return c.beforeResponse(func() {
		if c.session != nil {
			c.login = &login
		}
	})
}

// end makes the next save delete the session. The caller holds c.mu.
func (c *Current) end() {
	if c.session != nil && c.session.stored() != nil {
		c.ended = c.session
	}
	c.session, c.login = nil, nil
}

// beforeResponse calls do under c.mu. It fails with ErrLate if the answer has begun.
func (c *Current) beforeResponse(do func()) error {
	c.mu.Lock()
	c.used = true
	over := c.over
	if !over {
		do()
	}
	c.mu.Unlock()
	if over {
		c.reportLate()
		return ErrLate
	}
	return nil
}

func (c *Current) reportLate() {
	if !c.late.Swap(true) && c.opts.OnLate != nil {
		c.opts.OnLate(c.request)
	}
}

// outcome says which cookie and which cache headers the answer gets.
type outcome struct {
	setCookie bool
	session   *Session // the session in the cookie, or nil to delete the cookie
	personal  bool     // the answer may depend on the session
}

// saveLast saves the session for the last time in this request. It is called when the answer begins.
func (c *Current) saveLast(ctx context.Context) (outcome, error) {
	c.mu.Lock()
	err := c.save(ctx)
	missed := c.finish() && err == nil
	o := outcome{setCookie: c.wrote, personal: c.used}
	if c.session != nil && c.session.stored() != nil {
		o.session = c.session
	}
	c.mu.Unlock()
	if missed {
		c.reportLate()
	}
	o.setCookie = o.setCookie && (o.session == nil || !c.manager.Rotated(ctx, o.session))
	return o, err
}

// close is called when the handler has returned or panicked.
func (c *Current) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.over {
		c.finish()
	}
}

// finish ends saving for this request. It releases the lock, because the answer may be a stream without end. It returns true if
// another goroutine has changed the session since the last save.
func (c *Current) finish() (missed bool) {
	c.over = true
	c.removeInFlight()
	c.unlock()
	if c.session != nil && c.session == c.visited { // after the save, which has perhaps written the access already
		copy := c.session.stored()
		c.manager.touch(copy.Value.key, copy, c.lastUse)
	}
	return c.session != nil && c.session.seal(c)
}

func (c *Current) save(ctx context.Context) error {
	if !c.unsaved() {
		return nil
	}
	if c.readOnly {
		c.discard(ErrReadOnly)
		return ErrReadOnly
	}
	if err := c.lockErr; err != nil {
		c.lockErr = nil
		c.discard(err)
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
	defer cancel()
	if s := c.session; c.sessionUnsaved() {
		before := s.Version()
		if err := c.commit(ctx, s); err != nil {
			c.discard(err)
			return err
		}
		c.wrote = c.wrote || s.Version() != before
	}
	if ended := c.ended; ended != nil {
		if err := c.deleteAll(ctx, ended); err != nil {
			c.discard(err)
			return err
		}
		c.ended, c.wrote = nil, true
	}
	return nil
}

// deleteAll deletes the session that a logout ends, and the sessions of the other cookies in the request. A browser has several
// cookies if a site has set them for several paths or domains. Otherwise the next request would be logged in by another cookie.
func (c *Current) deleteAll(ctx context.Context, ended *Session) error {
	if _, err := c.manager.DeleteLoaded(ctx, ended); err != nil {
		return err
	}
	return c.deleteCookies(ctx, ended.ID())
}

// deleteCookies deletes the sessions of all cookies in the request, except the one with the given ID.
func (c *Current) deleteCookies(ctx context.Context, except string) error {
	for _, token := range c.opts.tokens(nil, c.request) {
		if token.Secret.ID() == except {
			continue
		}
		if _, err := c.manager.DeleteCookie(ctx, token); err != nil {
			return err
		}
	}
	return nil
}

// discard drops the changes that could not be saved. The visitor keeps the stored session, unless err is ErrGone.
func (c *Current) discard(err error) {
	if c.ended != nil {
		c.session, c.ended = c.ended, nil
	}
	if c.login = nil; c.session != nil && (errors.Is(err, ErrGone) || !c.session.discard()) {
		c.session = nil
	}
}

func (c *Current) commit(ctx context.Context, s *Session) error {
	if login := c.login; login != nil {
		c.login = nil
		_, err := c.manager.Rotate(ctx, s, *login)
		return err
	}
	return c.manager.Commit(ctx, s, CommitOptions{Release: true, visited: s == c.visited})
}

// unlock releases the lock, unless the save has released it.
func (c *Current) unlock() {
	if c.lease == nil {
		return
	}
	_ = c.lease.Release(context.Background()) // if it fails, the lease expires
	if c.session != nil {
		c.session.dropLease()
	}
	c.lease = nil
}

// unsaved reports whether there is something to save.
func (c *Current) unsaved() bool { return c.ended != nil || c.sessionUnsaved() }

func (c *Current) sessionUnsaved() bool {
	s := c.session
	return s != nil && (s.pending() || c.login != nil && (c.login.User != "" || s.stored() != nil))
}
