package session

import (
	"context"
	"errors"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

// This file ends a request: it saves the session, releases the lock and decides on the cookie.

// outcome says whether the response sets the session cookie, and for which session.
type outcome struct {
	setCookie bool
	session   *sessiondb.Session // nil clears the cookie
}

// saveLast performs the request's final save when a response with the given status starts.
func (c *requestState) saveLast(ctx context.Context, status int) (outcome, error) {
	c.mu.Lock()
	err := c.save(ctx, sessiondb.Request{Response: c.response(status), Release: true})
	if rules.ResponseStands(err) {
		err = nil
	}
	if c.session != nil && c.session.LastSave().Outcome == rules.Dropped {
		// The changes have lost a race and were dropped. Forget them, because finish would take any unsaved changes for
		// ones made after the response had started, and report them as late.
		c.session.Discard()
	}
	if c.stage == failed {
		err = c.loadErr
	}
	missed := c.finish() && err == nil
	c.mu.Unlock()
	if missed {
		c.reportLate()
	}
	return c.outcome(ctx), err
}

// abandon ends the request without a final save, because its handler has panicked.
func (c *requestState) abandon() outcome {
	c.mu.Lock()
	if !c.responded {
		c.finish()
	}
	c.mu.Unlock()
	return c.outcome(c.request.Context())
}

// outcome decides, after the final save, whether the response sets the session cookie. If another tab has logged in
// meanwhile, the response sets none, because this request's old secret would overwrite the login's new cookie.
func (c *requestState) outcome(ctx context.Context) outcome {
	c.mu.Lock()
	o := outcome{setCookie: c.setCookie}
	if c.session != nil && c.session.Saved() {
		o.session = c.session
	}
	c.mu.Unlock()
	o.setCookie = o.setCookie && (o.session == nil || !c.db.Rotated(ctx, o.session))
	return o
}

// finish disables further saves, and gives up the lock and the turn, since the response may stream indefinitely. It
// reports whether another goroutine has modified the session since the last save.
func (c *requestState) finish() (missed bool) {
	c.responded = true
	c.keeper.tracking.Stop()
	c.unlock()
	c.turns.End()
	if c.session != nil && c.session == c.visited { // resets the idle timeout, unless the save has done so
		c.db.InFlight.Touch(c.session.Stored(), c.keeper.lastUse)
	}
	return c.session != nil && c.session.Seal(c)
}

// response returns the request's method, route and response status, which the node needs to decide whether a save that
// loses a race is dropped or refused. status is zero if it is not known yet.
func (c *requestState) response(status int) rules.Response {
	return rules.Response{Route: sessionhttp.RouteOf(c.routed, races.Go), Status: status}
}

func (c *requestState) save(ctx context.Context, req sessiondb.Request) error {
	if !c.unsaved() {
		return nil
	}
	if c.readOnly {
		c.discard(ErrReadOnly)
		return ErrReadOnly
	}
	if err := c.lock.lost; err != nil {
		c.lock.lost = nil
		c.discard(err)
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.db.SaveTimeoutWithLock())
	defer cancel()
	if s := c.session; c.sessionUnsaved() {
		before := s.Version()
		if err := c.commit(ctx, s, req); err != nil {
			c.discard(err)
			return err
		}
		c.setCookie = c.setCookie || s.Version() != before
	}
	if ended := c.next.ended; ended != nil {
		defer c.turns.Return(ended.ID())
		if err := c.deleteAll(ctx, ended); err != nil {
			c.discard(err)
			return err
		}
		c.next.ended = nil
		c.setCookie = true
	}
	return nil
}

// deleteAll deletes ended, the session that the handler has logged out of, and the sessions of all other cookies in the
// request. A browser sends several cookies if the site set them for different paths or domains, and any that kept its
// session would log the next request back in.
func (c *requestState) deleteAll(ctx context.Context, ended *sessiondb.Session) error {
	if ended.Saved() {
		if _, err := c.db.DeleteWith(ctx, ended.ID(), rules.DeleteOptions{Proof: ended.Proof()}); err != nil {
			return err
		}
	}
	return c.deleteCookies(ctx, ended.ID())
}

// deleteCookies deletes the sessions of all cookies in the request, except the one with the given ID.
func (c *requestState) deleteCookies(ctx context.Context, except string) error {
	for _, token := range c.tokens(nil) {
		if token.Secret.ID() == except {
			continue
		}
		if _, err := c.db.Delete(ctx, token.Secret.ID()); err != nil {
			return err
		}
	}
	return nil
}

// discard drops the changes that could not be saved because of err, including a pending login or logout. The handler
// then sees the session without those changes, or an empty session if err says that the session has ended.
func (c *requestState) discard(err error) {
	if c.next.ended != nil {
		c.session = c.next.ended
		c.next.ended = nil
	}
	c.next.login = nil
	switch {
	case c.session == nil:
	case !c.session.Discard():
		c.session = nil
	case errors.Is(err, ErrLoggedOut) && !c.db.Rotated(c.context(), c.session):
		// A login was refused because another request has logged out of a session that this request had loaded earlier.
		// c.session is a newer session that is still live, so it stays visible.
	case errors.Is(err, ErrGone):
		c.session.Hide()
	}
}

func (c *requestState) commit(ctx context.Context, s *sessiondb.Session, req sessiondb.Request) error {
	if login := c.next.login; login != nil {
		defer c.turns.Return(s.ID())
		c.next.login = nil
		login.Remember = c.next.remember
		login.Response = req.Response
		_, err := c.db.Rotate(ctx, s, *login)
		return err
	}
	if !s.Saved() && c.visited == nil && !c.setCookie {
		// This save creates a session, and not because the handler has logged out. The request's cookie may have led to
		// no session only because a login in another tab has just replaced it. The save must then fail, because the new
		// session's cookie would overwrite the login's cookie in the browser.
		if err := c.db.CheckNotReplaced(ctx, s, c.began, req); err != nil {
			return err
		}
	}
	req.Visited = s == c.visited
	req.Action, req.InTurn = actions.IsAction(req.Response.Method), c.turns.InTurn(s.ID())
	if err := c.db.Commit(ctx, s, req); err != nil {
		c.turns.Failed(s.ID(), err)
		return err
	}
	c.turns.Saved(c.db, s, req.Response, req.Response.Status != 0) // only the final save knows its status
	return nil
}

// unlock releases the lock unless the save already did.
func (c *requestState) unlock() {
	if c.lock.lease == nil {
		return
	}
	_ = c.lock.lease.Release(context.Background()) // on failure the lease expires
	if c.session != nil {
		c.session.DropLease()
	}
	c.lock.lease = nil
	c.lock.since = time.Time{}
}

// unsaved reports whether there is anything to save.
func (c *requestState) unsaved() bool { return c.next.ended != nil || c.sessionUnsaved() }

func (c *requestState) sessionUnsaved() bool {
	s, login := c.session, c.next.login
	if s == nil {
		return false
	}
	rotates := login != nil && (login.User != "" || s.Saved()) // a session that was never saved has no ID to replace
	return rotates || s.Pending()
}
