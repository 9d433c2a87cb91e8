package sessiondb

import (
	"crypto/sha256"
	"encoding/binary"
	"time"

	"klatch/proto"
	"klatch/store"
)

// The files named rules*.go decide what a request writes:
//
//	(rules, snapshot, request) → (plan, refusal)
//
// They do no I/O, never wait, and modify neither the snapshot nor the request. The loop around them is in write.go.

// rules are the session rules of one tenant, on one node, at one moment.
type rules struct {
	commonRules
	settings    *Settings
	compression Compression
}

// commonRules are those that depend on no setting.
type commonRules struct {
	self  proto.Sender
	now   time.Time
	clock *proto.Clock // issues the versions of that moment
}

// snapshot is what one attempt of a request has read.
type snapshot struct {
	chain chain // the records of the request's ID; empty if there is none

	// current is false if the records may be stale cache entries. That is good enough for a write, which is a
	// compare-and-swap, but cannot prove that a request must fail or has nothing to do.
	current bool
	// starved is set if other writers keep winning.
	starved bool

	leaseLapsed bool         // the holder of the session's lease has failed to renew it
	nextHolder  proto.Sender // the node that gets the lease if the request releases it

	// The remaining fields are read only for a transition.
	epoch        proto.Version   // the tenant's
	origin       chain           // the records of the origin of a login
	taken        *storedRevision // the record that already has the new ID
	user         *storedUser     // the user that the session is to have
	previousUser *storedUser     // the user that it leaves
	dead         []string        // the ended sessions on the list of user, if that is full
}

// plan is what the rules have decided. Its writes are committed atomically.
type plan struct {
	sessions []revisionWrite // the first is the result
	users    []userWrite
	logsOut  bool // no quota may refuse the writes

	reminders []reminderWrite // not part of the atomic commit; see withReminders

	unchanged *storedRevision // the result if there is nothing to write
	repeated  bool            // an earlier attempt of the same request has done the work

	// The remaining fields say what follows the commit.
	quiet      bool                 // it need not wait until its invalidations have been sent
	confirm    []proto.Notification // the invalidations that the peers must confirm
	receipt    string               // of the claim on a handled deletion
	startsOver bool                 // the session has inherited nothing
	evicted    []string             // the sessions to delete
	others     []proto.UserSession  // the user's other sessions
	lockedID   string               // the session that keeps the request's lock, if that does not move
}

// put adds a write of a session record to p.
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

// confirm has the peers confirm that they have received what p publishes about key. That also sends it.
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
		needed = store.Durable // the reminder of base becomes obsolete
	}
	return revisionWrite{
		Key: key, Base: base, Value: next, Encoded: rec.Encode(), Notifications: notifications,
		TTL: r.ttl(next), Durability: needed,
	}
}

// durability returns the durability of the write that replaces base, which may be nil, with next. Only the attributes
// and the access time of an unlocked session may be lost.
func durability(base *storedRevision, next *proto.Session) store.Durability {
	if base == nil || next.End != nil || next.Lease != nil || base.Value.Lease != nil || changesTerms(base, next) {
		return store.Durable
	}
	return store.Relaxed
}

// changesTerms reports whether next has another user or other timeouts than base.
func changesTerms(base *storedRevision, next *proto.Session) bool {
	old := base.Value
	return next.User != old.User || next.Idle != old.Idle || next.Absolute != old.Absolute
}

// ttlSlack is how long the store retains an expired session, giving a node time to publish the expiry event. Aliases
// and tombstones stay as long, which exceeds the duration of any write.
const ttlSlack = time.Minute

// ttl returns the record's store TTL. For a session, it is only a backstop: that expires by the timeouts in its record.
func (r commonRules) ttl(rev *revision) time.Duration {
	deadline, ok := rev.deadline()
	if !ok {
		return store.Forever
	}
	if rev.End != nil && rev.Request != 0 {
		deadline = later(deadline, rev.LoggedIn().Add(retryWindow))
	}
	if rev.listened() {
		deadline = deadline.Add(noticeRetention)
	}
	if rev.Notice != nil {
		deadline = later(deadline, rev.noticeDeadline())
	}
	return max(deadline.Sub(r.now), 0) + ttlSlack
}

// stamp assigns record a new version written by this node.
func (r commonRules) stamp(record *proto.Session) {
	record.Stamp(r.clock.Next(record.Version), r.self.Incarnation)
}

// stampChange is like stamp for a content change. It returns the event for the session's subscribers.
func (r commonRules) stampChange(key proto.Key, record *proto.Session, isNew bool) proto.Event {
	event := proto.Event{Key: key, Cause: proto.Changed, Previous: record.Changed, User: record.User}
	if isNew {
		event.Cause, event.Previous = proto.Created, 0
	}
	r.stamp(record)
	record.Changed = record.Version
	record.Route = r.self.Node
	event.Version = record.Version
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
