package gorilla

import (
	"cmp"
	"context"
	"maps"

	"klatch/internal/sessiondb"
)

// This file keeps a session's user in step with its values; see Store.User.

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
	// If the stored values cannot be decoded, they name no user, although the node knows one. Saving the empty session
	// is then a logout of that user.
	loaded.user = cmp.Or(s.User(values), loaded.session.User())
	if loaded.user != loaded.session.User() {
		loaded.unbound = loaded.user
	}
}

// bind binds the user of a session whose login predates Store.User. The caller must then load the session again.
func (v *view) bind(ctx context.Context, db *sessiondb.Manager) {
	// A full store must not keep the user from reading or logging out. The next request tries again.
	_, _ = db.SetUser(ctx, v.session, sessiondb.Login{User: v.user, KeepSecret: true})
}

// logsOut reports whether saving values with the given user is a logout.
func (v *view) logsOut(user string) bool { return user == "" && v.user != "" }

// save saves the view, whose values now have the given user. If renew is set, the session gets a new ID.
func (v *view) save(ctx context.Context, db *sessiondb.Manager, req sessiondb.Request, user string, renew bool) error {
	if user == v.user && !renew {
		return db.Commit(ctx, v.session, req)
	}
	if user != v.user && v.session.User() != "" {
		// The next user gets exactly the handler's values, and nothing that other requests have saved for the last.
		v.session.Replace(maps.Collect(v.session.All()))
	}
	login := sessiondb.Login{Request: req}
	switch {
	case v.logsOut(user):
		login.Unbind = true
	case renew && (user == "" || user == v.unbound):
		// The session may name a user whom the node never knew. If this renewal passed that name, the node would take
		// it for a first login, and allow it even after another request's logout.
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
