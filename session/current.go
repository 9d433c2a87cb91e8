package session

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/sessionhttp"
	"klatch/proto"
)

// Current is the session of an HTTP request, as returned by [From]. It is safe for concurrent use, even after the
// handler has returned.
//
// The session is loaded on first use, so a request that never uses it waits for no store read, works during an outage
// and does not reset the idle timeout. If loading fails, the session reads as empty, changes fail, and an error page
// replaces the response. To handle the error yourself, call [Current.Load] first.
//
// Changes are saved before the first byte of the response is sent. Later changes are logged and discarded, and methods
// that return an error return [ErrLate]. To change a session while streaming a response, use [Manager.Update].
type Current struct {
	// A *requestState, or nil without the middleware. See
	// docs/contributing/architecture.md#keeping-klatch-cheap-to-import for why it is not typed.
	state any
}

type contextKey struct{}

// From returns the session of r. It never returns nil. A visitor without a session gets an empty one, which is stored,
// and sent as a cookie, only once it has a value or a user.
//
// If r did not pass through the middleware, the session is empty and every write fails with [ErrNoMiddleware].
func From(r *http.Request) *Current { return FromContext(r.Context()) }

// FromContext is like [From] for code that has only the request's context, such as a GraphQL resolver. It also
// accepts a *gin.Context, but only until the handler returns: Gin then reuses it for other visitors' requests.
func FromContext(ctx context.Context) *Current {
	if c := findCurrent(ctx); c != nil {
		return c
	}
	warnNoMiddleware()
	return &Current{}
}

// findCurrent returns the session of the request that ctx belongs to, or nil.
func findCurrent(ctx context.Context) *Current {
	if c, ok := ctx.Value(contextKey{}).(*Current); ok {
		return c
	}
	if r := sessionhttp.GinRequest(ctx); r != nil {
		if c, ok := r.Context().Value(contextKey{}).(*Current); ok {
			return c
		}
	}
	return nil
}

// warnNoMiddleware logs a one-time warning, because methods such as Add cannot return an error. It uses the default
// logger since the node's logger is not available here.
var warnNoMiddleware = sync.OnceFunc(func() {
	slog.Warn("klatch: session.From called outside the session middleware; changes will not be saved")
})

// ID returns the ID by which a [Manager] and the HTTP API address the session, or "" if it has never been saved. The ID
// is not a secret. It changes at login.
func (cur *Current) ID() string {
	if s := stateOf(cur).use(); s != nil && s.Saved() && !s.Hidden() {
		return s.ID()
	}
	return ""
}

// User returns the user passed to [Current.Login], or "" if the visitor is not logged in.
func (cur *Current) User() (user string) {
	_ = stateOf(cur).read(func(s *sessiondb.Session) { user = s.ReadUser() }) // the middleware reports a load error
	return user
}

// Version returns the version of the session as last loaded or saved, or zero if it has never been saved. Pass it as
// [LoadOptions.After], or to the HTTP API, to read your writes on any node.
func (cur *Current) Version() proto.Version {
	if s := stateOf(cur).use(); s != nil {
		return s.Version()
	}
	return 0
}

// SetTimeouts sets the idle and absolute timeouts of this session. Zero leaves a timeout unchanged, and [Never]
// disables it. Any other value must be between one second and 100 years, or SetTimeouts returns [ErrInvalid].
func (cur *Current) SetTimeouts(idle, absolute time.Duration) (err error) {
	late := stateOf(cur).edit(func(s *sessiondb.Session) { err = s.SetTimeouts(idle, absolute) })
	return cmp.Or(err, late)
}

// Remember sets whether the cookie outlives the browser session, as for a "Remember me" checkbox. By default it does
// not. A persistent cookie lasts until the absolute timeout, and at most 400 days. Remember does not extend the session
// itself; use [Current.SetTimeouts] for that. Call both before [Current.Login].
func (cur *Current) Remember(persistent bool) error {
	c := stateOf(cur)
	return c.edit(func(s *sessiondb.Session) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.next.remember = persistent
		if s.Remember(persistent) && s.Saved() {
			c.setCookie = true
		}
	})
}

// Login binds the session to user, replaces the session's secret and ID to prevent session fixation, and saves the
// session. If the visitor was anonymous or already logged in as user, the session keeps its values. That holds even if
// this request has just revoked the user's sessions, as after a password change. The absolute timeout starts again. Set
// any new values before calling Login, so that one save covers both the values and the login.
//
// If a different user is logged in, Login deletes that user's session and starts an empty one, with the default
// timeouts and a non-persistent cookie. The new session gets only this request's unsaved changes: its calls of Set,
// SetTimeouts and Remember, and its calls of Add and Append, which start from zero and from an empty list.
//
// Login returns [ErrLoggedOut] if it would undo a logout. Suppose that a request loads Ann's session, and another
// request then logs her out or revokes her sessions. If the first request could now call Login for Ann, as a handler
// does that refreshes a login without a password, she would be logged in again.
//
// Login returns [ErrInvalid] if user is empty or longer than 256 bytes. Its other errors are those of [Current.Save].
func (cur *Current) Login(ctx context.Context, user string) error {
	c := stateOf(cur)
	if user == "" {
		return fmt.Errorf("%w: login requires a user name", ErrInvalid)
	}
	if err := c.Load(ctx); err != nil {
		return err
	}
	if err := c.edit(func(*sessiondb.Session) {}); err != nil {
		return err
	}
	if err := c.rotate(sessiondb.Login{User: user, Automatic: true}); err != nil {
		return err
	}
	return c.Save(ctx)
}

// Logout deletes the session on all nodes and clears the cookie. If the request carries several session cookies, all of
// their sessions are deleted. Setting a value afterwards starts a new session.
func (cur *Current) Logout(ctx context.Context) error {
	c := stateOf(cur)
	if err := c.loadForLogout(ctx); err != nil {
		return err
	}
	gone := false
	err := c.beforeResponse(func() {
		gone = c.visited == nil
		c.end()
	})
	if err == nil && gone {
		// No session was found for the cookie. An earlier logout may have failed halfway, so repeat the deletion for
		// each of the request's cookies.
		if err = c.deleteCookies(ctx, ""); err == nil && c.cookieID() != "" {
			err = c.beforeResponse(func() { c.setCookie = true })
		}
	}
	if err != nil {
		return err
	}
	return c.Save(ctx)
}

// LogoutEverywhere is like [Current.Logout], but also deletes the user's sessions on all other devices.
func (cur *Current) LogoutEverywhere(ctx context.Context) error {
	c := stateOf(cur)
	if err := c.loadForLogout(ctx); err != nil {
		return err
	}
	if user := c.User(); user != "" && !c.readOnly {
		if err := c.edit(func(*sessiondb.Session) {}); err != nil {
			return err
		}
		// Do not wait for nodes that have not confirmed the logout. Such a node stops serving sessions from its cache
		// within three seconds.
		if _, err := users.Of(c.db.Scope).LogoutUserFor(ctx, user, c.proof()); err != nil {
			return err
		}
	}
	// This comes last because it clears the cookie, which the visitor needs to try again if a step above fails.
	return c.Logout(ctx)
}

// LogoutOthers atomically ends the user's sessions on all other devices, for example after a password change. It also
// replaces this session's secret, without a grace period, so a stolen copy of the cookie stops working. It saves the
// session, and can fail like [Current.Save]. If no user is logged in, LogoutOthers does nothing.
func (cur *Current) LogoutOthers(ctx context.Context) error {
	c := stateOf(cur)
	if err := c.loadForLogout(ctx); err != nil {
		return err
	}
	if s := c.use(); s == nil || s.User() == "" && !s.Hidden() {
		return nil
	}
	if err := c.rotate(sessiondb.Login{LogoutOthers: true}); err != nil {
		return err
	}
	return c.Save(ctx)
}

// Save saves the session now and releases its lock. Calling it is optional: the middleware saves before the response
// starts, and sends an error page if that fails. Call Save to handle the error yourself; [Status] maps it to an HTTP
// status code. After an error, the unsaved changes are discarded. Within [Current.WithLock], the lock is kept.
//
// Canceling ctx does not abort the save, so a client that disconnects loses no change.
func (cur *Current) Save(ctx context.Context) error {
	c := stateOf(cur)
	if c.db == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.saveNow(ctx, c.lock.blocks == 0)
}

// saveNow performs an explicit save, and releases the lock if release is set. The caller must hold c.mu.
func (c *requestState) saveNow(ctx context.Context, release bool) error {
	if c.loadErr != nil {
		return c.reportLoad()
	}
	if c.responded && (c.unsaved() || c.late.Load()) {
		return ErrLate
	}
	err := c.save(ctx, sessiondb.Request{Response: c.response(0), Release: release})
	if rules.ResponseStands(err) { // the request has a cookie from before a login, and so no session to save
		err = nil
	}
	if release {
		c.unlock()
	}
	if !c.responded {
		c.db.InFlight.Track(c, &c.keeper.tracking) // start calling Tick, in case the save has created the session
	}
	return err
}

// use returns the session, loading it if necessary, or nil if the visitor has none. From then on, the response counts
// as personalized, and is kept out of shared caches.
func (c *requestState) use() *sessiondb.Session {
	s, _ := c.loaded()
	return s
}

// loaded is like use, but also returns the error if the session could not be loaded.
func (c *requestState) loaded() (*sessiondb.Session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.access(c.context())
	return c.session, c.loadErr
}

// read calls look with the session, if the visitor has one, and returns the error if the session could not be loaded.
// It holds c.mu during look, so that no save runs at the same time. A save checks the keys that the request has read
// for conflicts, and would miss a key that is being read just then.
func (c *requestState) read(look func(*sessiondb.Session)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.access(c.context())
	if c.session != nil {
		look(c.session)
	}
	return c.loadErr
}

// edit applies change to the session, starting one if necessary.
func (c *requestState) edit(change func(*sessiondb.Session)) error {
	if c.db == nil {
		return ErrNoMiddleware
	}
	c.mu.Lock()
	c.access(c.context())
	// After a failed load, start no new session: its cookie would replace that of the session that the visitor may
	// have.
	err := c.loadErr
	if c.session == nil && !c.responded && err == nil {
		c.session, err = c.db.StartVisit(sessiondb.Draft{Replaces: c.cookieID(), Proof: c.next.endedProof})
	}
	s, responded := c.session, c.responded
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if s != nil {
		change(s)
	}
	if responded {
		c.reportLate()
		return ErrLate
	}
	return nil
}

// rotate schedules a rotation of the secret for the next save.
func (c *requestState) rotate(login sessiondb.Login) error {
	return c.beforeResponse(func() {
		if c.session != nil {
			c.next.login = &login
		}
	})
}

// end schedules the session for deletion by the next save. The caller must hold c.mu.
func (c *requestState) end() {
	if c.session != nil && c.session.Saved() {
		c.next.ended = c.session
		c.next.endedProof = c.session.Proof()
	}
	c.session = nil
	c.next.login = nil
}

// proof returns the token that tells the node which session and user this request has read (Klatch-Proof in the HTTP
// API), or "" if it has read none. It does not load the session.
func (c *requestState) proof() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session == nil {
		return c.next.endedProof
	}
	return c.session.Proof()
}

// beforeResponse calls do with c.mu held, or returns ErrLate if the response has started.
func (c *requestState) beforeResponse(do func()) error {
	c.mu.Lock()
	c.access(c.context())
	responded := c.responded
	if !responded {
		do()
	}
	c.mu.Unlock()
	if responded {
		c.reportLate()
		return ErrLate
	}
	return nil
}

func (c *requestState) reportLate() {
	if !c.late.Swap(true) && c.tenant.Policy.OnLate != nil {
		c.tenant.Policy.OnLate(c.request)
	}
}
