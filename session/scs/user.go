package scs

import (
	"context"
	"errors"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
	"klatch/session"
)

// This file tells the node about logins and logouts, which it detects by calling Options.User on a session's values.

// userIn returns the user in a stored session's values.
func (s *Store) userIn(loaded *sessiondb.Session) string {
	stored, found := loaded.Get(contentName)
	if s.user == nil || !found {
		return ""
	}
	decoded, _ := s.decode(stored.Data) // scs decodes it too, and reports the error
	return decoded.user
}

// load returns a session and the user that Options.User finds in its values. The node may not have recorded that user,
// if the login happened before the application set Options.User. In that case, load first binds the user to the
// session, so that klatch can list and revoke the session.
func (s *Store) load(ctx context.Context, db *sessiondb.Manager, id string) (*sessiondb.Session, string, error) {
	loaded, err := db.Load(ctx, id, sessiondb.LoadOptions{Level: s.level})
	if err != nil {
		return nil, "", err
	}
	user := s.userIn(loaded)
	if user == "" || user == loaded.User() {
		return loaded, user, nil
	}
	login := sessiondb.Login{User: user, KeepSecret: true}
	login.Change = sessiondb.Change(func(latest *sessiondb.Session) error { // a login restarts the absolute timeout
		return latest.SetTimeouts(0, timeout(db.Now(), expiryOf(latest)))
	})
	// Binding can fail, for example if the store is full. The user must still be able to read the session and log out,
	// so the error is ignored. The next request tries again.
	_, _ = db.SetUser(ctx, loaded, login)
	loaded, err = db.Load(ctx, id, sessiondb.LoadOptions{Level: s.level})
	if err != nil {
		return nil, "", err
	}
	return loaded, s.userIn(loaded), nil
}

// changesUser reports whether the commit of an existing session is a login or a logout.
func (c *commit) changesUser(ctx context.Context) (bool, error) {
	if c.store.user == nil || c.known.content != nil {
		return c.own.user != c.known.user, nil
	}
	current, err := c.loadLatest(ctx) // the request has not loaded the session with FindCtx, as inside Iterate
	if err != nil {
		return false, err
	}
	return c.own.user != current.User(), nil
}

func (c *commit) loadLatest(ctx context.Context) (*sessiondb.Session, error) {
	opts := sessiondb.LoadOptions{Level: sessiondb.Latest, Proof: c.known.proof}
	current, err := c.db.Load(ctx, idOf(c.known.token), opts)
	if errors.Is(err, session.ErrNotFound) {
		return nil, session.ErrGone
	}
	return current, err
}

// logOut saves a commit that removes the user from the values, without a new token. If that save fails, the session is
// deleted instead, because a logout must never be lost. The save fails, for example, if a thief with a copy of the
// cookie has just renewed the token.
func (c *commit) logOut(ctx context.Context) error {
	ctx = monitor.ForLogout(ctx)
	err := c.setUser(ctx)
	if err == nil {
		return nil
	}
	// The logout could not be saved, so the session must end. Usually the node has already deleted the session in place
	// of the save, and ResponseStands is then true. In the other cases, delete the session here: for example, if
	// setUser failed while loading the session, or if the node does not know the session's user.
	if !rules.ResponseStands(err) {
		if err := c.store.DeleteCtx(ctx, c.known.token); err != nil {
			return err
		}
	}
	c.known.deleted = true
	c.known.loggedOut = true
	c.store.requests.remember(ctx, c.known)
	return nil
}

// setUser saves a login or logout that keeps the token. It replaces all stored values with this request's, so that a
// value that a concurrent request has saved for the previous user does not reach the next user.
func (c *commit) setUser(ctx context.Context) error {
	defer c.turns.Return(idOf(c.known.token))
	current, err := c.loadLatest(ctx)
	if err != nil {
		return err
	}
	var result rules.Result
	login := sessiondb.Login{User: c.own.user, KeepSecret: c.own.user != "", Unbind: c.own.user == ""}
	login.Response.Route = unknownRoute
	login.Change = sessiondb.Change(func(latest *sessiondb.Session) (err error) {
		if result, err = c.validateTransition(c.known, latest); err != nil {
			return err
		}
		latest.Set(contentName, sessiondb.Bytes(c.encoded))
		start := latest.LoggedIn()
		if !login.Unbind { // a login restarts the absolute timeout
			start = c.db.Now()
		}
		_, absolute := timeouts(start, c.expiry, c.own.deadline)
		return latest.SetTimeouts(0, absolute)
	})
	if _, err := c.db.SetUser(ctx, current, login); err != nil {
		return err
	}
	c.db.Reports.NoteConflict(unknownRoute, &result, nil)
	c.remember(ctx, current)
	return nil
}
