package rules

import (
	"time"

	"klatch/proto"
)

// Request describes how a request saves its session. The middleware and the HTTP API both use it. The zero value saves
// the changes in the request's view, with the tenant's settings.
type Request struct {
	// Change, if set, takes the place of the view's unsaved changes. It edits the latest state, and is called again if
	// another request saves first. If it fails, nothing is written. See sessiondb.Change.
	Change func(latest View) (View, error)

	// Snapshot is what the application had seen when it decided on Change. Without it, Change is merged unchecked.
	// Without Change, the view is the snapshot.
	Snapshot *Snapshot
	// Response decides whether changes that have lost a race are dropped or refused.
	Response Response
	// Action means that the request has named itself as an action, which protects its real changes; see action.go.
	Action bool
	// InTurn means that the action is none of a page's parallel queries, which may all cache the same new attribute.
	InTurn bool

	// IfMatch is the required session version. Zero matches any version.
	IfMatch proto.Version
	// Conflict overrides the tenant's setting.
	Conflict Conflict
	// Seen has the digests of the attributes that the request has read in an earlier call, as over the HTTP API. It
	// makes Strict the default.
	Seen Digests

	// Wait is how long to wait if another request holds the lock; see locks.Options.
	Wait time.Duration
	// BeforeWait, if set, is called before the write waits for the lock. Change runs again after the wait.
	BeforeWait func()
	// Lease is a client lease token from sessiondb.Manager.AcquireForClient. Leave it zero for a session obtained from
	// a sessiondb.Lease.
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
	// cookie to work for the second request of a double click; see late.go.
	Automatic bool
	// CSRF names the attributes that hold CSRF tokens, if their names do not show it. It belongs to Automatic.
	CSRF []string
}

// Authenticates reports whether l is a login rather than a mere rotation.
func (l *Login) Authenticates() bool { return l.User != "" || l.Unnamed }

// LogsOut reports whether l logs a user out, on this device or on the others.
func (l *Login) LogsOut() bool { return l.Unbind || l.LogoutOthers }

// Proposal is all that the rules know about a request.
type Proposal struct {
	Login            // a save sets only Login.Request
	View   View      // what the request has loaded and changed
	Lock   HeldLease // the lease under which the request writes, if any
	Leased bool      // the view was loaded or locked under a lease of this node
	Polls  bool      // Wait is so short that the client will try again, and wait
}

// snapshot returns what the request has seen of the stored session, or false if that is nothing or unknown.
func (req *Proposal) snapshot() (snapshot Snapshot, known bool) {
	if req.Snapshot != nil {
		snapshot, known = *req.Snapshot, true
	} else {
		snapshot, known = req.View.snapshot(), req.Change == nil && !req.View.IsNew()
	}
	snapshot.Libraries.Framework = req.Response.Framework
	return snapshot, known
}

// holdsLock reports whether the request has run under the session's lock. One that only takes the lock for its save,
// because it has found the session locked, has not.
func (req *Proposal) holdsLock() bool {
	waited := req.Snapshot != nil && req.Snapshot.Waited
	return !waited && (req.Lease != 0 || req.Leased)
}

// editOf returns the request's changes to latest.
func (req *Proposal) editOf(latest *proto.Session) (edit, error) {
	if req.Change == nil {
		return req.View.edit, nil
	}
	attempt := req.View
	attempt.edit = edit{}
	attempt.Record = latest.Clone() // Change may retain the view
	changed, err := req.Change(attempt)
	if err != nil {
		return edit{}, err
	}
	return changed.edit, nil
}

// Draft describes a new session.
type Draft struct {
	// Secret is the session's credential. It defaults to a random value. A supplied one must be fresh, and have at
	// least 128 bits of entropy. If it has been used before, the save fails with ErrExists.
	Secret Secret
	// Request identifies the request that supplies Secret. A retry with the same values gets the existing session.
	Request string
	// Replaces is the ID in the request's cookie. If that still has a session, a draft with a User ends it.
	Replaces string
	// Proof is the sessiondb.Session.Proof of the session that the request had before, if any. With it, a login that
	// would undo another request's logout is refused.
	Proof string
	// FirstVisit means that the session is for a web request, which may be a crawler's. While space is scarce, its idle
	// timeout is then capped until the visitor returns or logs in. An import must not set it: its visitors are away.
	FirstVisit bool

	Attributes map[string]proto.Attribute
	Idle       time.Duration // idle timeout: at least a second, or Never. Default Settings.Idle
	Absolute   time.Duration // absolute timeout: at least a second, or Never. Default Settings.Absolute
	User       string        // at most 256 bytes; empty if anonymous
	Label      string        // shown in the user's session list, e.g. a device name; at most 256 bytes
}
