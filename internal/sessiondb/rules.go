package sessiondb

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"klatch/proto"
	"klatch/store"
)

// The files named rules*.go decide what a request writes:
//
//	(rules, fetched, request) → (plan, refusal)
//
// They do no I/O, never wait, and modify neither the records nor the request. The loop around them is in write.go.

// rules are the session rules of one tenant, on one node, at one moment.
type rules struct {
	commonRules
	settings    *Settings
	application Application
}

// commonRules are the rules that depend on none of a tenant's settings, so background work can apply them too.
type commonRules struct {
	self     proto.Sender
	now      time.Time    // by the fastest of the cluster's clocks; deadlines count from it
	earliest time.Time    // by the slowest, or zero if unknown; only what has expired by then may be dropped
	shared   time.Time    // by the one that all nodes choose; see moment
	clock    *proto.Clock // issues the versions of the records to write
}

// fetched is what one attempt of a write has read.
type fetched struct {
	chain chain // the records of the request's ID; empty if there is none

	// current is false if the records may be stale cache entries. That is good enough for a write, which is a
	// compare-and-swap, but cannot prove that a request must fail or has nothing to do.
	current bool
	// starved is set if the request has lost several compare-and-swaps in a row; see starvedAfter.
	starved bool

	leaseLapsed bool         // the holder of the session's lease has failed to renew it
	nextHolder  proto.Sender // the node that gets the lease if the request releases it

	// The remaining fields are read only for a transition.
	epoch        proto.Version   // the tenant's current epoch; see epochtable.go
	origin       chain           // for a login, the records of the session from which the request knows its user
	taken        *storedRevision // the record that already has the new ID
	user         *storedUser     // the record of the user that the session is to have
	previousUser *storedUser     // the record of the user that the session is taken from
	dead         []string        // the IDs of user's sessions that are known to have ended; see toCheck
}

// plan is what the rules have decided. Its writes are committed atomically.
type plan struct {
	sessions []revisionWrite // the first is the revision that the request sees afterwards
	users    []userWrite
	logsOut  bool // the writes log a user out, so no quota may refuse them

	reminders []reminderWrite // not part of the atomic commit; see withReminders

	verdict verdict // on the request's changes

	unchanged *storedRevision // the result if there is nothing to write
	repeated  bool            // an earlier attempt of the same request has done the work

	// The remaining fields say what follows the commit.
	quiet      bool                 // the commit need not wait until its invalidations have been sent
	confirm    []proto.Notification // the invalidations that the peers must confirm
	receipt    string               // see Deleted.Receipt
	intact     bool                 // see Deleted.Intact
	startsOver bool                 // the new session has none of the old session's attributes
	eviction   eviction             // the sessions to delete, because the user has too many
	unlisted   []string             // the IDs of ended sessions that the commit removes from the user's list
	others     []proto.UserSession  // the user's other sessions
	lockedID   string               // the ID that a concurrent login has moved the lock to; see Manager.cleanUp
}

// put adds a write of a session record to p, together with a reminder if the session needs a new one.
func (r commonRules) put(p *plan, w revisionWrite) {
	p.sessions = append(p.sessions, w)
	if r.needsReminder(w.Base, w.Value) {
		p.reminders = append(p.reminders, r.reminderOf(w.Value))
	}
}

// replace returns the quiet plan that only replaces base with next.
func (r commonRules) replace(base *storedRevision, next *proto.Session, notifications ...proto.Notification) plan {
	p := plan{quiet: true}
	r.put(&p, r.newWrite(base.Value.key, base, next, notifications...))
	return p
}

// confirm makes the request wait, after the commit, until the peers have invalidated their cache entries for key. That
// wait also sends the commit's own invalidations, so the commit can be quiet.
func (r commonRules) confirm(p *plan, key proto.Key) {
	p.confirm = append(p.confirm, proto.Invalidate{Key: key, Version: r.clock.Read(r.now)})
	p.quiet = true
}

// newWrite returns the write that replaces base, which may be nil, with rec. It sets rec.RemindedUntil.
func (r commonRules) newWrite(
	key proto.Key, base *storedRevision, rec *proto.Session, notifications ...proto.Notification,
) revisionWrite {
	next := newRevision(key, rec)
	needed := durability(base, rec)
	if r.needsReminder(base, next) {
		rec.RemindedUntil = r.reminderLife(next)
		// The new reminder makes the old one obsolete. If the store lost this write, base could be left with neither.
		needed = store.Durable
	}
	return revisionWrite{
		Key: key, Base: base, Value: next, Encoded: rec.Encode(), Notifications: notifications,
		TTL: r.ttl(next), Durability: needed,
	}
}

// durability returns the durability of the write that replaces base, which may be nil, with next. A store with relaxed
// durability may lose recent changes to the attributes or the access time of an unlocked session, but nothing else.
func durability(base *storedRevision, next *proto.Session) store.Durability {
	if base == nil || next.End != nil || next.Lease != nil || base.Value.Lease != nil || changesTerms(base, next) {
		return store.Durable
	}
	return store.Relaxed
}

// changesTerms reports whether next has another user, remember token or timeouts than base.
func changesTerms(base *storedRevision, next *proto.Session) bool {
	old := base.Value
	return next.User != old.User || next.RememberToken() != old.RememberToken() ||
		next.Idle != old.Idle || next.Absolute != old.Absolute
}

// ttlSlack is how long the store retains an expired session, giving a node time to publish the expiry event. Aliases
// and tombstones are retained as long, so they outlast any write that was in flight when their ID ended.
const ttlSlack = time.Minute

// ttl returns the record's store TTL. That is only a backstop: a session expires by the timeouts in its record.
func (r commonRules) ttl(rev *revision) time.Duration {
	deadline, ok := rev.deadline()
	if !ok {
		return store.Forever
	}
	if !rev.isLive() && rev.Request != 0 {
		deadline = later(deadline, rev.LoggedIn().Add(retryWindow))
	}
	if rev.listened() {
		deadline = deadline.Add(noticeRetention)
	}
	if rev.Notice != nil {
		deadline = later(deadline, rev.noticeDeadline())
	}
	return max(deadline.Sub(cmp.Or(r.earliest, r.now)), 0) + ttlSlack
}

// stamp assigns record a new version written by this node.
func (r commonRules) stamp(record *proto.Session) {
	record.Stamp(r.clock.Next(record.Version), r.self.Incarnation)
}

// stampChange is like stamp for a content change. It returns the event for the session's subscribers.
func (r commonRules) stampChange(key proto.Key, record *proto.Session, isNew bool) proto.Event {
	event := eventOf(key, record, proto.Changed)
	if isNew {
		event.Cause, event.Previous = proto.Created, 0
	}
	r.stamp(record)
	record.Changed = record.Version
	record.Route = r.self.Node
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

// nextRecord returns a clone of a record with a new version written by this node.
func (r commonRules) nextRecord(entry *storedRevision) *proto.Session {
	next := entry.Value.Clone()
	r.stamp(next)
	return next
}

// blankRecord returns an empty session with the default timeouts.
func (r rules) blankRecord(nonce uint64) *proto.Session {
	now := r.now.Truncate(time.Millisecond) // records have millisecond precision
	record := &proto.Session{Created: now, LastAccess: now, Nonce: nonce}
	record.Application = proto.NameOf(r.application.name)
	if r.application.tokens {
		record.Remember = &proto.RememberMe{IsToken: true}
	}
	timeouts{idle: r.settings.Idle, absolute: r.settings.Absolute}.applyTo(record)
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
