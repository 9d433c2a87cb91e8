package sessiondb

import (
	"cmp"
	"time"

	"klatch/proto"
	"klatch/store"
)

// This file holds the rules for the end of a session.
//
// A session that ends leaves a tombstone. It keeps a repeated create from resurrecting the session, and tells a request
// that loads late whether the session existed when that request began. Tombstones are not cached, and count against no
// quota.

// retryWindow is how long a client may repeat a create or a login for which it has supplied the secret.
const retryWindow = 10 * time.Minute

// deletion is a request to end a session.
type deletion struct {
	DeleteOptions
	began proto.Version
}

// delete ends a session. It follows the rotations since the request began.
func (r commonRules) delete(read snapshot, d deletion) (plan, error) {
	own := read.chain[0]
	target := read.chain.last()
	if accessTo(own.Value, d.began, d.Proof) == mayRead {
		target = own
	}
	if target.Value.isTombstone() {
		return plan{unchanged: target, repeated: true}, nil
	}
	if err := checkVersion(own.Value.Session, d.IfMatch); err != nil {
		return plan{}, err
	}
	if read.starved && d.IfMatch == 0 { // whoever has stolen the session must not be able to hold off its end
		target = &storedRevision{Value: target.Value, CAS: store.Any}
	}
	p := plan{quiet: true} // the caller has the peers confirm
	due := r.now
	if d.Handled && target.Value.listened() {
		due = due.Add(claimTimeout)
		p.receipt = noticeName(due, target.Value.key.ID)
	}
	r.end(&p, target, r.tombstone(target.Value), proto.Destroyed, due)
	return p, nil
}

// reap ends a session that has expired, is not of its tenant's epoch or, unless revoker is nil, was revoked. The
// earliest of these is the cause.
func (r commonRules) reap(entry *storedRevision, revoker *userRecord, epoch proto.Version) (p plan, cause proto.Cause) {
	last := entry.Value
	tombstone := r.tombstone(last)
	end := tombstone.End
	loggedOut := last.TenantEpoch != epoch
	if loggedOut {
		end.At = min(end.At, epoch)
	}
	deadline, _ := last.deadline()
	expiredAt := max(proto.VersionAt(deadline), last.Changed) // a save may have set a deadline in the past
	expiredBefore := func(at proto.Version) bool { return last.Expired(r.now) && expiredAt < at }
	revoked := revoker != nil && !expiredBefore(proto.Version(revoker.Epoch))
	if revoked && revoker.lost { // the user's record may have expired with the session
		revoked = !last.Expired(r.now)
	}
	cause = proto.Destroyed
	switch {
	case revoked:
		end.At = min(end.At, proto.Version(revoker.Epoch))
		// The request that revoked the session may log in again, as after a password change.
		tombstone.TenantEpoch = last.TenantEpoch
		tombstone.User = last.User
		tombstone.Attributes = last.Attributes
		tombstone.Idle, tombstone.Absolute = last.Idle, last.Absolute
		tombstone.Listener = last.Listener
	case !loggedOut || expiredBefore(epoch):
		cause = proto.Expired
		end.At = expiredAt
	}
	p.quiet = true // the peers already reject the session
	r.end(&p, entry, tombstone, cause, r.now)
	return p, cause
}

// tombstone returns the record that ends the ID of last now.
func (r commonRules) tombstone(last *revision) *proto.Session {
	end := proto.End{At: r.clock.Next(0)}
	tombstone := &proto.Session{
		Version: last.Version, Writes: last.Session.Writes, Changed: last.Changed,
		Created: last.Created, LastAccess: last.LastAccess, LoginAge: last.LoginAge,
		Nonce: last.Nonce, Unbound: last.Unbound, Parent: last.Parent, Request: last.Request, End: &end,
	}
	if last.End != nil { // an alias keeps its place in the chain, for the logouts that are in flight
		end = *last.End
		tombstone.Grace = last.Grace
	}
	end.Deleted = true
	return tombstone
}

// end replaces entry with a tombstone, and queues the session for its listener at the time due. Every session ends
// here, unless the store is full or expires it first.
func (r commonRules) end(p *plan, entry *storedRevision, tombstone *proto.Session, cause proto.Cause, due time.Time) {
	r.stamp(tombstone)
	r.put(p, r.newWrite(entry.Value.key, entry, tombstone, entry.Value.endEvent(cause)))
	p.notices = append(p.notices, r.endNotice(entry, due)...)
}

// reminder returns the change, if any, that must be committed with the write of next over base, which may be nil.
func (r commonRules) reminder(base *storedRevision, next *revision) []store.Change {
	if !next.listened() {
		return nil
	}
	if base != nil && base.Value.Listener == next.Listener &&
		!shorter(next.idle(), base.Value.idle()) && !shorter(next.Absolute, base.Value.Absolute) {
		return nil // the existing reminder is early enough
	}
	wait := noticeRetention // at most, so that a reminder does not long outlive its session
	if deadline, ok := next.deadline(); ok {
		wait = min(wait, max(deadline.Sub(r.now), time.Millisecond))
	}
	name := noticeName(r.now.Add(wait), next.key.ID) + checkSuffix
	return []store.Change{putNotice(noticeKey(next.key.Tenant, next.Listener, name), []byte{0}, wait+noticeRetention)}
}

// endNotice returns the change, if any, that must be committed with the end of a session.
func (r commonRules) endNotice(last *storedRevision, due time.Time) []store.Change {
	ended := last.Value
	if !ended.listened() {
		return nil
	}
	name := noticeName(due, ended.key.ID) + endedSuffix
	encoded := r.nextRecord(last).Encode() // its version records when the session ended
	return []store.Change{putNotice(noticeKey(ended.key.Tenant, ended.Listener, name), encoded, noticeRetention)}
}

// shorter compares two stored timeouts, of which zero means none.
func shorter(a, b time.Duration) bool { return cmp.Or(a, maxTimeout) < cmp.Or(b, maxTimeout) }
