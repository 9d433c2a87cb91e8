package sessiondb

import (
	"time"

	"klatch/proto"
)

// Request describes how a request saves its session. The middleware and the HTTP API both use it. The zero value saves
// the changes in the request's view, with the tenant's settings.
type Request struct {
	// Change, if set, takes the place of the view's unsaved changes. It edits the latest state, and is called again if
	// another request saves first. If it fails, nothing is written.
	Change func(*Session) error

	// Snapshot is what the application had seen when it decided on Change. Without it, Change is merged unchecked.
	// Without Change, the view is the snapshot.
	Snapshot *Snapshot
	// Response decides whether changes that have lost a race are dropped or refused.
	Response Response

	// IfMatch is the required session version. Zero matches any version.
	IfMatch proto.Version
	// Conflict overrides the tenant's setting.
	Conflict Conflict
	// Seen has the digests of the attributes that the request has read in an earlier call, as over the HTTP API. It
	// makes Strict the default.
	Seen Digests

	// Wait is how long to wait if another request holds the lock; see LeaseOptions.
	Wait time.Duration
	// BeforeWait, if set, is called before the write waits for the lock. Change runs again after the wait.
	BeforeWait func()
	// Lease is a client lease token from [Locker.AcquireForClient]. Leave it zero for a session obtained from a
	// [Lease].
	Lease proto.Version
	// Release releases the lease.
	Release bool

	// Passive saves do not reset the idle timeout. A login always does.
	Passive bool
	// Visited means that the request's cookie identifies this session.
	Visited bool
	// ID is an idempotency key: it is the same for a request and its retries, which write nothing; see maxSaves. A
	// retried login succeeds, and a retried save returns record.ErrApplied.
	ID string
}

// Login is a Request that also changes the session's secret or user. The zero value is a mere rotation, which keeps the
// user and the absolute deadline.
type Login struct {
	Request

	User   string // at most 256 bytes
	Label  string // as in Draft
	Secret Secret // as in Draft
	// Unnamed marks a login with an empty User, for applications that name the user later or never.
	Unnamed bool
	// KeepSecret lets SetUser bind User to a secret from a cookie, which an attacker may have planted.
	KeepSecret bool
	// Remember makes the new cookie persistent. Otherwise it is like the old one, unless the session starts over.
	Remember bool
	// LogoutOthers also revokes the user's other sessions, and grants the old secret no grace period.
	LogoutOthers bool
	// Unbind logs the user out and keeps the values. Requests that began earlier can then no longer save.
	// Such a logout waits for no lock: if it cannot be saved, it ends the session, and returns a RaceError whose
	// Outcome is Ended. Unbind excludes User and LogoutOthers.
	Unbind bool

	// Automatic marks a login for which the application has not asked for a new ID. Such an application expects the old
	// cookie to work for the second request of a double click; see rules_late.go.
	Automatic bool
	// CSRF names the attributes that hold CSRF tokens, if their names do not show it. It belongs to Automatic.
	CSRF []string
}

// authenticates reports whether l is a login rather than a mere rotation.
func (l *Login) authenticates() bool { return l.User != "" || l.Unnamed }

// logsOut reports whether l logs a user out, on this device or on the others.
func (l *Login) logsOut() bool { return l.Unbind || l.LogoutOthers }

// request is all that the rules know about a request.
type request struct {
	Login           // a save sets only Login.Request
	view  state     // what the request has loaded and changed
	lock  heldLease // the lease under which the request writes, if any
}

// snapshot returns what the request has seen of the stored session, or false if that is nothing or unknown.
func (req *request) snapshot() (Snapshot, bool) {
	if req.Snapshot != nil {
		return *req.Snapshot, true
	}
	return req.view.snapshot(), req.Change == nil && req.view.base != nil
}

// holdsLock reports whether the request has run under the session's lock. One that only takes the lock for its save,
// because it has found the session locked, has not.
func (req *request) holdsLock() bool {
	waited := req.Snapshot != nil && req.Snapshot.Waited
	return !waited && (req.Lease != 0 || req.view.lease != nil)
}

// editOf returns the request's changes to latest.
func (req *request) editOf(latest *proto.Session) (edit, error) {
	if req.Change == nil {
		return req.view.edit, nil
	}
	attempt := &Session{state: req.view}
	attempt.edit = edit{}
	attempt.record = latest.Clone() // Change may retain the session
	if err := req.Change(attempt); err != nil {
		return edit{}, err
	}
	return attempt.fork().edit, nil
}
