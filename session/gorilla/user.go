package gorilla

import (
	"cmp"
	"context"
	"maps"

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
)

// This file detects logins and logouts, and reports them to the node. To detect them, the store calls Store.User on a
// session's values when it loads the session and when it saves the session, and compares the two users.

func (s *Store) userIn(values map[any]any) string {
	if s.User == nil {
		return ""
	}
	return s.User(values)
}

// noteUser records the user of a session that has just been loaded.
func (s *Store) noteUser(loaded *view, values map[any]any) {
	if s.User == nil {
		return
	}
	// If the stored values could not be decoded, values is empty and names no user. Use the user that the node has
	// recorded instead, so that saving the empty session counts as a logout of that user.
	loaded.user = cmp.Or(s.User(values), loaded.session.User())
	if loaded.user != loaded.session.User() {
		loaded.unbound = loaded.user
	}
}

// bind tells the node that the session belongs to v.user, so that klatch can list and revoke it. That is needed if the
// user logged in before the application set Store.User. The caller must then load the session again.
func (v *view) bind(ctx context.Context, db *sessiondb.Manager) {
	// Binding can fail, for example if the store is full. The user must still be able to read the session and log out,
	// so the error is ignored. The next request tries again.
	_, _ = db.SetUser(ctx, v.session, sessiondb.Login{User: v.user, KeepSecret: true})
}

// logsOut reports whether saving values with the given user is a logout.
func (v *view) logsOut(user string) bool { return user == "" && v.user != "" }

// save saves the session. user is whom Store.User finds in the values to be saved; if that differs from v.user, the
// save is a login or a logout. If renew is set, the session gets a new ID.
func (v *view) save(
	ctx context.Context, db *sessiondb.Manager, turns *sessionhttp.Turns, req sessiondb.Request,
	user string, renew bool,
) error {
	if user == v.user && !renew {
		return v.commit(ctx, db, turns, req)
	}
	defer turns.Return(v.session.ID())
	// Applications that come from gorilla's CookieStore have had no ID to renew. Whoever has planted the cookie must
	// not be logged in too. A session that the handler has named by its ID has no cookie to replace.
	automatic := !renew && user != "" && v.session.Token().Secret != ""
	if user != v.user && v.session.User() != "" {
		// The user changes, so replace all stored values with this request's. A value that a concurrent request has
		// saved for the previous user must not reach the next user.
		v.session.Replace(maps.Collect(v.session.All()))
	}
	if automatic && v.user != "" {
		// Ann may be an administrator who switches to Bob. A mere rotation fails if she has been logged out meanwhile,
		// whereas a login as Bob would not.
		if _, err := db.Rotate(ctx, v.session, sessiondb.Login{Request: req}); err != nil {
			return err
		}
		automatic = false
	}
	renew = renew || automatic
	login := sessiondb.Login{Request: req, Automatic: automatic}
	switch {
	case v.logsOut(user):
		login.Unbind = true
	case renew && (user == "" || user == v.unbound):
		// Renew the ID without naming a user. Either the values name none, or they were loaded with a user, say Ann,
		// whom the node has not recorded for this session; see bind. If this save named Ann, the node would assume that
		// the request has just checked her password, and would allow the login even if another request has logged her
		// out meanwhile. Without a name, the node checks for such a logout.
		login.Unnamed = true
	default:
		login.User = user
	}
	transit := db.Rotate
	if !renew {
		transit = db.SetUser
		login.KeepSecret = !login.Unbind
	}
	if _, err := transit(ctx, v.session, login); err != nil {
		return err
	}
	v.user = user
	return nil
}
