package rules

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"klatch/proto"
)

// Rules are the session rules of one tenant, on one node, at one moment.
type Rules struct {
	Common
	Settings    *Settings
	Application Application
}

// Common are the rules that depend on none of a tenant's settings, so background work can apply them too.
type Common struct {
	Self     proto.Sender
	Now      time.Time    // by the fastest of the cluster's clocks; deadlines count from it
	Earliest time.Time    // by the slowest, or zero if unknown; only what has expired by then may be dropped
	Shared   time.Time    // by the one that all nodes choose; see moment
	Clock    *proto.Clock // issues the versions of the records to write
}

// Stored is a revision as it was read from the store. The zero value stands for a missing record.
type Stored struct {
	Value *Revision
	// Entry is the record engine's entry, which has the CAS. The rules only pass it on, in the Base of a write. Without
	// it, that write is unconditional.
	Entry any
}

// StoredUser is like Stored for the record of a user.
type StoredUser struct {
	Value *User
	Entry any
}

// Fetched is what one attempt of a write has read.
type Fetched struct {
	Chain Chain // the records of the request's ID; empty if there is none

	// Current is false if the records may be stale cache entries. That is good enough for a write, which is a
	// compare-and-swap, but cannot prove that a request must fail or has nothing to do.
	Current bool
	// Starved is set if the request has lost several compare-and-swaps in a row; see table.StarvedAfter.
	Starved bool

	LeaseLapsed bool         // the holder of the session's lease has failed to renew it
	NextHolder  proto.Sender // the node that gets the lease if the request releases it

	// The remaining fields are read only for a transition.
	Epoch        proto.Version // the tenant's current epoch; see ../table/epochs.go
	Origin       Chain         // for a login, the records of the session from which the request knows its user
	Taken        Stored        // the record that already has the new ID
	User         StoredUser    // the record of the user that the session is to have
	PreviousUser StoredUser    // the record of the user that the session is taken from
	Dead         []string      // the IDs of user's sessions that are known to have ended; see ToCheck
}

// Plan is what the rules have decided. Its writes are committed atomically.
type Plan struct {
	Sessions []Write // the first is the revision that the request sees afterwards
	Users    []UserWrite
	LogsOut  bool // the writes log a user out, so no quota may refuse them

	Reminders []ReminderWrite // not part of the atomic commit; see ../table/remind.go

	Verdict Verdict // on the request's changes

	Unchanged Stored // the result if there is nothing to write
	Repeated  bool   // an earlier attempt of the same request has done the work

	RepeatsLogout bool // another request has already logged the user out; see repeatedlogout.go

	// The remaining fields say what follows the commit.
	Quiet      bool                 // the commit need not wait until its invalidations have been sent
	Confirm    []proto.Notification // the invalidations that the peers must confirm
	Receipt    string               // see sessiondb.Deleted.Receipt
	Intact     bool                 // see sessiondb.Deleted.Intact
	StartsOver bool                 // the new session has none of the old session's attributes
	Eviction   Eviction             // the sessions to delete, because the user has too many
	Unlisted   []string             // the IDs of ended sessions that the commit removes from the user's list
	Others     []proto.UserSession  // the user's other sessions
	LockedID   string               // the ID that a concurrent login has moved the lock to; see ../login.go
}

// Write replaces the record of a session ID.
type Write struct {
	Key     proto.Key
	Base    Stored // the revision to replace
	Value   *Revision
	Encoded []byte // the stored form of proto.Attribute

	TTL     time.Duration // how long the store must keep the record, or Never
	Relaxed bool          // the store may lose the write in a crash; see mayBeLost

	Notifications []proto.Notification // for the peers. Default: an invalidation
}

// put adds a write of a session record to p, together with a reminder if the session needs a new one.
func (r Common) put(p *Plan, w Write) {
	p.Sessions = append(p.Sessions, w)
	if r.needsReminder(w.Base, w.Value) {
		p.Reminders = append(p.Reminders, r.reminderOf(w.Value))
	}
}

// Replace returns the quiet plan that only replaces base with next.
func (r Common) Replace(base Stored, next *proto.Session, notifications ...proto.Notification) Plan {
	p := Plan{Quiet: true}
	r.put(&p, r.newWrite(base.Value.Key, base, next, notifications...))
	return p
}

// confirm makes the request wait, after the commit, until the peers have invalidated their cache entries for key. That
// wait also sends the commit's own invalidations, so the commit can be quiet.
func (r Common) confirm(p *Plan, key proto.Key) {
	p.Confirm = append(p.Confirm, proto.Invalidate{Key: key, Version: r.Clock.Read(r.Now)})
	p.Quiet = true
}

// newWrite returns the write that replaces base, which may be zero, with rec. It sets rec.RemindedUntil.
func (r Common) newWrite(
	key proto.Key, base Stored, rec *proto.Session, notifications ...proto.Notification,
) Write {
	next := NewRevision(key, rec)
	relaxed := mayBeLost(base, rec)
	if r.needsReminder(base, next) {
		rec.RemindedUntil = r.reminderLife(next)
		// The new reminder makes the old one obsolete. If the store lost this write, base could be left with neither.
		relaxed = false
	}
	return Write{
		Key: key, Base: base, Value: next, Encoded: rec.Encode(), Notifications: notifications,
		TTL: r.ttl(next), Relaxed: relaxed,
	}
}

// mayBeLost reports whether a store with relaxed durability may lose the write that replaces base, which may be zero,
// with next. It may lose recent changes to the attributes or the access time of an unlocked session, but nothing else.
func mayBeLost(base Stored, next *proto.Session) bool {
	old := base.Value
	return old != nil && next.End == nil && next.Lease == nil && old.Lease == nil && !ChangesTerms(base, next)
}

// ChangesTerms reports whether next has another user, remember token or timeouts than base.
func ChangesTerms(base Stored, next *proto.Session) bool {
	old := base.Value
	return next.User != old.User || next.RememberToken() != old.RememberToken() ||
		next.Idle != old.Idle || next.Absolute != old.Absolute
}

// TTLSlack is how long the store retains an expired session, giving a node time to publish the expiry event. Aliases
// and tombstones are retained as long, so they outlast any write that was in flight when their ID ended.
const TTLSlack = time.Minute

// ttl returns the record's store TTL. That is only a backstop: a session expires by the timeouts in its record.
func (r Common) ttl(rev *Revision) time.Duration {
	deadline, ok := rev.Deadline()
	if !ok {
		return Never
	}
	if !rev.IsLive() && rev.Request != 0 {
		deadline = Later(deadline, rev.LoggedIn().Add(retryWindow))
	}
	if rev.isForward() {
		deadline = Later(deadline, rev.ListedUntil.Time())
	}
	if rev.HasListener() {
		deadline = deadline.Add(NoticeRetention)
	}
	if rev.Notice != nil {
		deadline = Later(deadline, rev.noticeDeadline())
	}
	return max(deadline.Sub(cmp.Or(r.Earliest, r.Now)), 0) + TTLSlack
}

// stamp assigns record a new version written by this node.
func (r Common) stamp(record *proto.Session) {
	record.Stamp(r.Clock.Next(record.Version), r.Self.Incarnation)
}

// stampChange is like stamp for a content change. It returns the event for the session's subscribers.
func (r Common) stampChange(key proto.Key, record *proto.Session, isNew bool) proto.Event {
	event := eventOf(key, record, proto.Changed)
	if isNew {
		event.Cause, event.Previous = proto.Created, 0
	}
	r.stamp(record)
	record.Changed, record.PagesAfter = record.Version, 0
	record.Twin = nil
	record.Route = r.Self.Node
	event.Version = record.Version
	return event
}

// eventOf returns an event about record, without a version. Those of a remember token do not reach its user's topic.
func eventOf(key proto.Key, record *proto.Session, cause proto.Cause) proto.Event {
	event := proto.Event{Key: key, Cause: cause, Previous: record.Changed, Application: record.Application.String()}
	if !record.IsToken() {
		event.User = record.User
	}
	return event
}

// NextRecord returns a clone of a record with a new version written by this node.
func (r Common) NextRecord(old *Revision) *proto.Session {
	next := old.Clone()
	r.stamp(next)
	return next
}

// blankRecord returns an empty session with the default timeouts.
func (r Rules) blankRecord(nonce uint64) *proto.Session {
	now := r.Now.Truncate(time.Millisecond) // records have millisecond precision
	record := &proto.Session{Created: now, LastAccess: now, Nonce: nonce}
	record.Application = proto.NameOf(r.Application.name)
	if r.Application.tokens {
		record.Remember = &proto.RememberMe{IsToken: true}
	}
	timeouts{idle: r.Settings.Idle, absolute: r.Settings.Absolute}.applyTo(record)
	return record
}

// digest returns a short hash of text, or zero if text is empty.
func digest(text string) uint64 {
	if text == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}
