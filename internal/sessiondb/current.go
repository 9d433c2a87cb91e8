package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"klatch/proto"
)

// saveTimeout bounds the duration of a save.
const saveTimeout = 10 * time.Second

// Current is the session of one HTTP request, as returned by [From]. It is safe for concurrent use, even after the
// request has completed.
//
// The session is loaded on first use. If that fails, it reads as empty, changes fail, and an error page replaces the
// response, unless a method that takes a context has returned the error to the handler.
//
// The middleware saves the session before the first byte of the response is written. Later changes are not saved: they
// are reported to MiddlewareOptions.OnLate, and methods that return an error return ErrLate.
type Current struct {
	manager   *Manager // nil without the middleware
	readOnly  bool     // the request must not modify the session
	request   *http.Request
	cookies   []string // the Cookie header on arrival; the handler may modify the request's
	mw        *Middleware
	writer    *responseWriter
	tenantErr error       // why the tenant is unknown; manager is then not the request's
	late      atomic.Bool // the handler tried to modify the session after the response started

	// mu guards the fields below. It is held during a load or save, so concurrent changes are ordered around it.
	mu      sync.Mutex
	session *Session  // nil if the visitor has none
	visited *Session  // the session identified by the request's cookie
	ended   *Session  // the logged-out session, to be deleted by the next save
	lease   *Lease    // the session lock, if held
	lockErr error     // why the lock was lost; returned by the next save
	login   *Login    // if set, the next save rotates the secret
	persist bool      // the handler has called Remember(true)
	wrote   bool      // the response needs a new cookie
	used    bool      // the handler accessed the session, so the response may be personalized
	over    bool      // the response has started
	active  bool      // the request resets the idle timeout: it has used or locked the session
	lastUse time.Time // arrival time, advanced while the request is in flight

	spare        *Session // memory for the session of the first cookie; nil once it has been loaded
	preloaded    bool     // a background load has been started
	loadErr      error
	loadReported bool // loadErr has been returned to the handler

	part          *inFlightShard // its lock guards before and after, the links of the in-flight list
	before, after *Current
}

type contextKey struct{}

// From returns the request's session. It never returns nil. For a visitor without a session, one is created when the
// first value is set; until then nothing is stored and no cookie is sent.
//
// Outside the middleware the session is empty and immutable: Set and Save return ErrNoMiddleware.
func From(r *http.Request) *Current { return FromContext(r.Context()) }

// FromContext is like [From] for code that has only the request context, such as a GraphQL resolver.
func FromContext(ctx context.Context) *Current {
	if c, ok := ctx.Value(contextKey{}).(*Current); ok {
		return c
	}
	if r := ginRequest(ctx); r != nil {
		if c, ok := r.Context().Value(contextKey{}).(*Current); ok {
			return c
		}
	}
	warnNoMiddleware()
	return &Current{}
}

// warnNoMiddleware logs a one-time warning, because methods such as Add cannot return an error. It uses the default
// logger since the node's logger is not available here.
var warnNoMiddleware = sync.OnceFunc(func() {
	slog.Warn("klatch: session.From called outside the session middleware; changes will not be saved")
})

// ID returns the session ID used by [Manager] and the HTTP API, or "" if the session has not been saved. The ID is not
// a credential and differs from the cookie value. It changes on login.
func (c *Current) ID() string {
	if s := c.use(); s != nil && s.stored() != nil {
		return s.ID()
	}
	return ""
}

// User returns the user passed to Login, or "" if the visitor is not logged in.
func (c *Current) User() string {
	if s := c.use(); s != nil {
		return s.User()
	}
	return ""
}

// Version returns the version of the saved session, or zero if there is none. A client that passes it to the HTTP API
// never reads an older state.
func (c *Current) Version() proto.Version {
	if s := c.use(); s != nil {
		return s.Version()
	}
	return 0
}

// SetTimeouts sets the session's idle timeout (the maximum time between requests) and absolute timeout (its total
// lifetime). Zero leaves a timeout unchanged and Never disables it. A timeout below one second returns ErrInvalid.
func (c *Current) SetTimeouts(idle, absolute time.Duration) (err error) {
	late := c.edit(func(s *Session) { err = s.SetTimeouts(idle, absolute) })
	return cmp.Or(err, late)
}

// Remember implements "Remember me"; call it before Login. By default the cookie is discarded when the browser closes.
// With Remember it persists until the session's absolute timeout, or for 400 days. The session's own timeouts still
// apply; see SetTimeouts.
func (c *Current) Remember(yes bool) error {
	return c.edit(func(s *Session) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.persist = yes
		c.wrote = s.Remember(yes) && s.stored() != nil || c.wrote
	})
}

// Login binds the session to a user and saves it; see [Manager.Rotate]. It rotates the secret, which defeats session
// fixation and makes a stolen pre-login cookie useless.
//
// Set values before calling Login to avoid a second save.
func (c *Current) Login(ctx context.Context, user string) error {
	if user == "" {
		return fmt.Errorf("%w: login requires a user name", ErrInvalid)
	}
	if err := c.Load(ctx); err != nil {
		return err
	}
	if err := c.edit(func(*Session) {}); err != nil {
		return err
	}
	if err := c.rotate(Login{User: user}); err != nil {
		return err
	}
	return c.Save(ctx)
}

// Logout deletes the session on all nodes and clears the cookie. If the browser sent several session cookies, all of
// their sessions are deleted. Setting a value afterwards starts a new session.
func (c *Current) Logout(ctx context.Context) error {
	if err := c.Load(ctx); err != nil {
		return err
	}
	gone := false
	err := c.beforeResponse(func() {
		gone = c.visited == nil
		c.end()
	})
	if err == nil && gone { // possibly a retry of a logout with an unknown outcome
		err = c.deleteCookies(ctx, "")
	}
	if err != nil {
		return err
	}
	return c.Save(ctx)
}

// LogoutEverywhere deletes all of the user's sessions on all devices. For an anonymous visitor it is equivalent to
// Logout.
func (c *Current) LogoutEverywhere(ctx context.Context) error {
	if user := c.User(); user != "" && !c.readOnly {
		if err := c.edit(func(*Session) {}); err != nil {
			return err
		}
		// Unconfirmed nodes can be ignored: within three seconds they validate every read against the store.
		if _, err := c.manager.Users().RevokeAll(ctx, user); err != nil {
			return err
		}
	}
	return c.Logout(ctx) // last, because a retry after a RevokeAll error needs the user
}

// Lock locks the session across the cluster until Save is called or the response starts. It blocks while another
// request holds the lock. On return the session reflects the latest saved state plus this request's changes.
//
// Read the request body before calling Lock, or a slow client will hold the lock.
//
// Lock is a no-op if the lock is already held. It also returns nil without contacting the store if the session has
// never been saved, since no other request can have its cookie.
//
// On error the lock is not held. Lock returns a store error or one of:
//
//   - ErrLocked: another request held the lock for longer than Settings.LeaseWait.
//   - ErrGone: the session has expired or was deleted.
//   - ErrReadOnly: the request is read-only.
//   - ErrLate: the response has started.
//   - ErrNoMiddleware: the handler is not wrapped in the middleware.
func (c *Current) Lock(ctx context.Context) (err error) {
	if err := c.Load(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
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

// Save saves the session immediately and releases its lock. The middleware saves automatically before the response
// starts; call Save to handle errors yourself. On failure the unsaved changes are discarded.
//
// Save returns ErrLate if the handler modified the session, logged in or logged out after the response started. To
// modify a session while streaming, use [Manager.Update]. Save ignores cancellation of ctx, so a client disconnect does
// not lose changes.
func (c *Current) Save(ctx context.Context) error {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loadErr != nil {
		c.loadReported = true
		return c.loadErr
	}
	if c.over && (c.unsaved() || c.late.Load()) {
		return ErrLate
	}
	err := c.save(ctx)
	c.unlock()
	return err
}

// use returns the session, or nil if the visitor has none, and marks the response as personalized.
func (c *Current) use() *Session {
	s, _ := c.loaded()
	return s
}

// loaded is like use, but also returns the error if the session could not be loaded.
func (c *Current) loaded() (*Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.access(c.context())
	return c.session, c.loadErr
}

// edit applies change to the session, starting one if necessary.
func (c *Current) edit(change func(*Session)) error {
	if c.manager == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	c.access(c.context())
	err := c.loadErr // a new session would replace the visitor's cookie
	if c.session == nil && !c.over && err == nil {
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

// begin returns a new session. Its idle timeout is capped until the visitor returns with the cookie.
func (c *Current) begin(draft Draft) (*Session, error) {
	s, err := c.manager.Start(draft)
	if err == nil {
		s.record.FirstIdle = c.manager.firstIdle()
	}
	return s, err
}

// rotate schedules a rotation of the secret for the next save.
func (c *Current) rotate(login Login) error {
	return c.beforeResponse(func() {
		if c.session != nil {
			c.login = &login
		}
	})
}

// end schedules the session for deletion by the next save. The caller must hold c.mu.
func (c *Current) end() {
	if c.session != nil && c.session.stored() != nil {
		c.ended = c.session
	}
	c.session, c.login = nil, nil
}

// beforeResponse calls do with c.mu held, or returns ErrLate if the response has started.
func (c *Current) beforeResponse(do func()) error {
	c.mu.Lock()
	c.access(c.context())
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
	if !c.late.Swap(true) && c.mw.OnLate != nil {
		c.mw.OnLate(c.request)
	}
}

// outcome determines the response's cookie.
type outcome struct {
	setCookie bool
	session   *Session // nil clears the cookie
}

// saveLast performs the request's final save when the response starts.
func (c *Current) saveLast(ctx context.Context) (outcome, error) {
	c.mu.Lock()
	err := c.save(ctx)
	if c.loadErr != nil && !c.loadReported { // the handler took the visitor for one without a session
		err = c.loadErr
	}
	missed := c.finish() && err == nil
	c.mu.Unlock()
	if missed {
		c.reportLate()
	}
	return c.outcome(ctx), err
}

// abandon ends the request without a final save.
func (c *Current) abandon() outcome {
	c.mu.Lock()
	if !c.over {
		c.finish()
	}
	c.mu.Unlock()
	return c.outcome(c.request.Context())
}

// outcome is valid once the request is over.
func (c *Current) outcome(ctx context.Context) outcome {
	c.mu.Lock()
	o := outcome{setCookie: c.wrote}
	if c.session != nil && c.session.stored() != nil {
		o.session = c.session
	}
	c.mu.Unlock()
	o.setCookie = o.setCookie && (o.session == nil || !c.manager.Rotated(ctx, o.session))
	return o
}

// finish disables further saves and releases the lock, since the response may stream indefinitely. It reports whether
// another goroutine has modified the session since the last save.
func (c *Current) finish() (missed bool) {
	c.over = true
	c.removeInFlight()
	c.unlock()
	if c.active && c.session != nil && c.session == c.visited { // after the save, which may have recorded the access
		c.manager.touch(c.session.stored(), c.lastUse)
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

// deleteAll deletes the logged-out session and the sessions of any other cookies in the request, which would otherwise
// log the next request back in. A browser sends several cookies if the site set them for different paths or domains.
func (c *Current) deleteAll(ctx context.Context, ended *Session) error {
	if _, err := c.manager.DeleteLoaded(ctx, ended); err != nil {
		return err
	}
	return c.deleteCookies(ctx, ended.ID())
}

// deleteCookies deletes the sessions of all cookies in the request, except the one with the given ID.
func (c *Current) deleteCookies(ctx context.Context, except string) error {
	for _, token := range c.tokens(nil) {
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
	c.login = nil
	if c.session != nil && (errors.Is(err, ErrGone) || !c.session.discard()) {
		c.session = nil
	}
}

func (c *Current) commit(ctx context.Context, s *Session) error {
	if login := c.login; login != nil {
		c.login, login.Remember = nil, c.persist
		_, err := c.manager.Rotate(ctx, s, *login)
		return err
	}
	return c.manager.Commit(ctx, s, CommitOptions{Release: true, visited: s == c.visited})
}

// unlock releases the lock unless the save already did.
func (c *Current) unlock() {
	if c.lease == nil {
		return
	}
	_ = c.lease.Release(context.Background()) // on failure the lease expires
	if c.session != nil {
		c.session.dropLease()
	}
	c.lease = nil
}

// unsaved reports whether there is anything to save.
func (c *Current) unsaved() bool { return c.ended != nil || c.sessionUnsaved() }

func (c *Current) sessionUnsaved() bool {
	s := c.session
	return s != nil && (s.pending() || c.login != nil && (c.login.User != "" || s.stored() != nil))
}
