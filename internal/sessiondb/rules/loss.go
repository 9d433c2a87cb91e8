package rules

import (
	"cmp"
	"errors"

	"klatch/proto"
)

// This file decides what becomes of a request that has lost a race, if nothing of its save can be stored.
//
// A page polls for messages, and stamps the session. Meanwhile, Ann logs out in another tab. A stock store would serve
// that page, and so does klatch: the stamp is dropped, and the response stands. An action is refused instead, because
// its response would report a change that has not happened. The traces in ../testdata/lost-*.txt have examples.

// Lose returns the error for a request whose save has failed with cause. That is a RaceError if the request has lost a
// race, or ErrOutdated if the decision needs the rest of its snapshot. Any other cause, such as an outage, is returned
// as it is.
func (r Rules) Lose(req *Proposal, cause error) error {
	lost := req.refusal(cause)
	if lost == nil {
		return cause
	}
	if req.failsAsLate(cause) {
		return r.loseLate(req, lost)
	}
	if !r.mayBeServed(req, cause) {
		return lost
	}
	snapshot, _ := req.snapshot()
	if snapshot.VersionOnly {
		return ErrOutdated
	}
	loaded := &proto.Session{Attributes: snapshot.Attributes}
	made, err := req.editOf(loaded)
	if err != nil {
		return lost
	}
	c := r.newComparison(snapshot, made, loaded)
	locked := errors.Is(cause, ErrLocked)
	switch {
	case !req.Response.safe(), c.hasDelta():
		return lost
	case req.Response.Redirects() && locked: // see validateSave
		return lost
	case req.Response.mayConfirmLogout() && !hasEnded(cause) && c.removesStored():
		return lost
	}
	lost.Outcome = Dropped
	lost.Unlisted = len(c.modified) == 0
	if locked {
		lost.Attribute = c.firstModified()
		lost.Unlisted = lost.Unlisted || req.Polls
	}
	return lost
}

// refusal returns the error that refuses the request, or nil unless cause is a lost race that nobody has judged yet.
func (req *Proposal) refusal(cause error) *RaceError {
	if _, judged := errors.AsType[*RaceError](cause); judged || cause == nil {
		return nil
	}
	lost := &RaceError{Cause: cause, Result: Result{Outcome: Refused}}
	conflict, conflicts := errors.AsType[*ConflictError](cause)
	switch {
	case conflicts && !conflict.Precondition:
		lost.Attribute = conflict.Attribute
	case errors.Is(cause, ErrLoggedOut):
	case req.Response == Response{}:
		return nil // without a web request, the session may have been gone all along
	case errors.Is(cause, ErrLocked):
		lost.Unlisted = true // Stats.LeasesRefused counts it
	case errors.Is(cause, ErrCorrupt):
		return nil
	case !errors.Is(cause, ErrGone) && !errors.Is(cause, ErrNotFound):
		return nil
	}
	return lost
}

// mayBeServed reports whether a request that has lost may keep its response, as far as is known without its status and
// its changes.
func (r Rules) mayBeServed(req *Proposal, cause error) bool {
	if conflict, ok := errors.AsType[*ConflictError](cause); ok && !conflict.afterLogin {
		return false // validateSave has already dropped what it could
	}
	logsIn := !req.View.IsNew() && req.completesLogin(req.View.Base.Value)
	strict := cmp.Or(req.Conflict, r.Settings.Conflict) == Strict
	return req.Response.hasSafeMethod() && !logsIn && !req.holdsLock() && !strict
}

// hasEnded reports whether cause means that the session no longer exists, under any ID.
func hasEnded(cause error) bool {
	goesOn := errors.Is(cause, ErrReplaced) || errors.Is(cause, ErrUserChanged)
	return !goesOn && (errors.Is(cause, ErrGone) || errors.Is(cause, ErrNotFound))
}

// Lose is like [Rules.Lose] for a login, a rotation or a logout, none of which can be dropped.
func (t *Transition) Lose(cause error) error {
	if lost := t.refusal(cause); lost != nil {
		return lost
	}
	return cause
}

// UnbindsUser reports whether t is the logout of a user whom the session has, or whom the request has read from it.
func (t *Transition) UnbindsUser() bool {
	hasUser := !t.View.IsNew() && t.View.Base.Value.User != "" // a late request does not see that user
	return t.Unbind && (hasUser || t.View.Record.User != "" || !t.View.Origin.hasUser(""))
}

// MustEndSession reports whether t is a logout that has to end the session, because unbinding its user has failed with
// err. A thief could otherwise keep Ann logged in, by holding the session's lock or by rotating its ID.
func (t *Transition) MustEndSession(err error) bool {
	if conflict, ok := errors.AsType[*ConflictError](err); ok && conflict.Precondition {
		return false
	}
	return t.UnbindsUser() && err != nil && !errors.Is(err, ErrOutdated) && !errors.Is(err, ErrInvalid)
}
