package rules

import (
	"hash/fnv"
	"math"

	"klatch/proto"
)

// This file holds the rule that makes a logout final.
//
// A thief's request reads Ann's session. Ann logs out everywhere. The request then refreshes its login, as Passport's
// req.login(req.user) does, and would get a new session without a password. klatch cannot tell that from a real login,
// so it refuses both if the request has read the user before the logout.
//
// A request may undo its own logout, because frameworks delete the session before a login, and a password change
// revokes all sessions but keeps its caller logged in. So a tombstone and a user's record name the request that has
// ended the session, as long as that is the only one.

// origin is the session from which a request knows its user. The request keeps it when that session ends. It is zero if
// the request has seen no session.
type origin struct {
	request     uint64 // identifies the request; random, and greater than otherRequests
	ID          string
	user        uint64 // see hashUser
	userEpoch   uint64
	tenantEpoch proto.Version
	unbound     proto.Version
}

// otherRequests is the DeletedBy of a session that several requests have logged out of, or an unidentified one. It
// matches no request, so none may undo that logout.
const otherRequests = 1

// resumed is the DeletedBy of a session whose logout was only the first step of a login; see Transition.resumes. Like
// an alias, such a tombstone stands for a session that lives on under its successor's ID.
const resumed = math.MaxUint64

// originAt returns the origin of a request that sees r.
func originAt(r *Revision, request uint64) origin {
	return origin{
		request: request, ID: r.Key.ID, user: hashUser(r.User),
		userEpoch: r.UserEpoch, tenantEpoch: r.TenantEpoch, unbound: r.Unbound,
	}
}

// hashUser returns a hash of a user's name, or zero for no user. A proof carries the hash, because a name can be long.
// It is computed on every read, and need not be secure: a collision only refuses a login.
func hashUser(name string) uint64 {
	if name == "" {
		return 0
	}
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return hash.Sum64()
}

// hasUser reports whether the request has read that user, or no user if name is empty.
func (o origin) hasUser(name string) bool { return o.user == hashUser(name) }

// predatesUserOf reports whether another request has changed the user of r in place since this request read it.
func (o origin) predatesUserOf(r *Revision) bool { return o.ID == r.Key.ID && o.unbound != r.Unbound }

// deleter returns the DeletedBy of the request's logout.
func (o origin) deleter() uint64 { return max(o.request, otherRequests) }

// revokedIn reports whether another request has revoked the user that this one has read in an application.
func (o origin) revokedIn(user *User, application string) bool {
	return user.Revokes(application, o.userEpoch) && user.revocation(application).By != o.request
}

// loggedOutIn reports whether another request has logged out of the session. records is the chain of o.id.
func (o origin) loggedOutIn(records Chain) bool {
	// Without a tombstone, a logout cannot be told from an expiry. Assuming a logout is the safe choice.
	if len(records) == 0 {
		return true
	}
	for _, r := range records {
		if by := r.Value.DeletedBy; by != 0 && by != resumed && by != o.request {
			return true
		}
	}
	last := records.Last().Value
	// A chain ends at an alias if the successor is missing or grants no grace period, as after LogoutOthers or Unbind.
	// The same goes for a resumed session. Any other tombstone's successor is a separate session.
	return last.isAlias() || last.isResumed()
}

// checkOrigin returns ErrLoggedOut if a login would undo what another request has done since this one read its session.
// A revocation cannot slip in after the check, because the login also writes the user's record.
func (t *Transition) checkOrigin(read Fetched, application string) error {
	o := t.View.Origin
	if o.ID == "" || !t.Authenticates() {
		return nil
	}
	if len(read.Origin) > 0 && o.predatesUserOf(read.Origin[0].Value) {
		submittedTwice := t.User != "" && t.User == read.Origin[0].Value.User && read.Origin.IsLive()
		if !submittedTwice {
			return ErrLoggedOut
		}
	}
	// The request logs in a user that it has not read from the session, so the application must have authenticated that
	// user. An unnamed login gets no such credit, because any attribute that it has read may stand for the user.
	if t.User != "" && !o.hasUser(t.User) {
		return nil
	}
	user, _ := t.UserNames(read.Chain)
	revoked := user != "" && o.hasUser(user) && o.revokedIn(read.User.Value, application)
	if revoked || read.Epoch > o.tenantEpoch || o.loggedOutIn(read.Origin) {
		return ErrLoggedOut
	}
	return nil
}

// logsInAs reports whether t is a login that may continue a revoked session of user: it names any user, or it is
// unnamed and the request has read that user. If it names another user, inherit makes it start over. Whether the
// request may log in at all is for checkOrigin to decide.
func (t *Transition) logsInAs(user string) bool {
	return t.User != "" || t.Unnamed && t.View.Origin.hasUser(user)
}

// resumes reports whether the request has deleted its session only to log in again as the same user. Both steps
// together count as a rotation: a logout in flight ends the new session, and a second such login succeeds.
func (t *Transition) resumes(old Chain) bool {
	o := t.View.Origin
	if len(old) == 0 || o.ID != t.OldID() || !t.Authenticates() || !o.hasUser(t.User) {
		return false
	}
	own := old[0].Value
	return own.DeletedBy == o.request && !own.IsReplaced() && !own.IsRevoked()
}

// nextOrigin returns the request's origin once t has resulted in saved. A detour through an anonymous session, or
// another user's, does not make the request forget the user that it has read.
func (t *Transition) nextOrigin(saved *Revision, request uint64) origin {
	o := t.View.Origin
	switch {
	case o.hasUser(""), o.hasUser(saved.User):
		return originAt(saved, request)
	case o.ID == t.View.ID && (t.InPlace || !t.Authenticates()):
		// A change in place or a mere rotation succeeds only on a live session, which continues as saved. The origin
		// keeps its user, but follows the session, so that the request does not take its own change for another's.
		o.ID = saved.Key.ID
		o.unbound = saved.Unbound
	}
	return o
}
