package sessiondb

import (
	"time"

	"klatch/proto"
	"klatch/store"
)

// This file holds the rules for the end of a session.
//
// A session that ends leaves a tombstone. It keeps a repeated create from resurrecting the session, and tells a request
// that loads late whether the session existed when that request began. Tombstones are not cached, and no quota refuses
// them. Those that keep the state of their session count as quota.Ended, and lose it if that is over its limit.

// retryWindow is how long a client may repeat a create or a login for which it has supplied the secret.
const retryWindow = 10 * time.Minute

// deletion is a request to end a session.
type deletion struct {
	DeleteOptions
	began  proto.Version
	evicts bool // its user has too many sessions
}

// delete ends a session. If the ID was rotated after the request began, delete ends the last successor. A request that
// began after the rotation could be an attacker's, and ends only the alias.
func (r commonRules) delete(read fetched, d deletion) (plan, error) {
	own := read.chain[0]
	target := read.chain.last()
	by := parseOrigin(d.Proof)
	early := accessTo(own.Value, d.began, d.Proof) != mayRead || by.predatesUserOf(own.Value)
	if !early {
		target = own
	}
	if target.Value.isTombstone() && early && d.Proof != "" {
		return r.deleteAgain(target, by), nil
	}
	if target.Value.isTombstone() {
		return plan{unchanged: target, repeated: true}, nil
	}
	if err := checkVersion(own.Value.Session, d.IfMatch); err != nil {
		return plan{}, err
	}
	// A thief could keep a stolen session alive by saving so often that the logout loses every compare-and-swap. So a
	// starved logout writes unconditionally.
	if read.starved && d.IfMatch == 0 {
		target = &storedRevision{Value: target.Value, CAS: store.Any}
		by = origin{} // the write may replace another request's tombstone, so this request may not undo it
	}
	p := plan{quiet: true} // Manager.delete waits for the peers itself
	lease := own.Value.Lease
	p.intact = own.Value.isLive() && !read.starved && (lease == nil || lease.Token == d.Lease)
	tombstone := r.logoutTombstone(target.Value, by)
	if d.Handled && tombstone.Notice != nil {
		tombstone.Notice.Claimed = r.nextClaim(0)
		p.receipt = newRevision(target.Value.key, tombstone).receipt()
	}
	r.end(&p, target, tombstone, proto.Destroyed)
	return p, nil
}

// deleteAgain notes the logout of a request whose session has already ended, so that no other request can undo it.
func (r commonRules) deleteAgain(entry *storedRevision, by origin) plan {
	first := entry.Value.DeletedBy
	if first == by.deleter() || first == otherRequests {
		return plan{unchanged: entry, repeated: true}
	}
	next := r.nextRecord(entry)
	next.DeletedBy = otherRequests
	if first == 0 {
		next.DeletedBy = by.deleter()
	}
	p := r.replace(entry, next)
	p.repeated = true
	return p
}

// logoutTombstone is like tombstone for a request's logout.
func (r commonRules) logoutTombstone(last *revision, by origin) *proto.Session {
	tombstone := r.tombstone(last)
	tombstone.DeletedBy = by.deleter()
	// No request may undo the logout of an alias. If Ann logs out of the successor with Unbind, the only sign of that
	// is a chain that ends at an alias; see loggedOutIn. A thief could otherwise erase that sign with a logout of his
	// own, and then log in again.
	if last.isAlias() {
		tombstone.DeletedBy = otherRequests
	}
	return tombstone
}

// reap ends a session that a read has found invalid: it has expired, LogoutAll has ended its epoch, or its user has
// revoked it. revoker is the user's record in the last case, and otherwise nil. Whichever happened first is the cause.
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
	expiredBefore := func(at proto.Version) bool { return last.Expired(r.earliest) && expiredAt < at }
	var revokedAt proto.Version
	if revoker != nil {
		revokedAt = proto.Version(revoker.revocation(last.Application.String()).Epoch)
	}
	revoked := revoker != nil && !expiredBefore(revokedAt)
	if revoked && revoker.lost { // a missing user's record may simply have expired along with the session
		revoked = !last.Expired(r.earliest)
	}
	cause = proto.Destroyed
	switch {
	case revoked:
		end.At = min(end.At, revokedAt)
		// The request that revoked the session may log in again, as after a password change.
		tombstone.TenantEpoch = last.TenantEpoch
		tombstone.User = last.User
		keepState(tombstone, last)
	case !loggedOut || expiredBefore(epoch):
		cause = proto.Expired
		end.At = expiredAt
	}
	p.quiet = true // the peers already reject the session
	r.end(&p, entry, tombstone, cause)
	return p, cause
}

// tombstone returns the record that ends the ID of last now.
func (r commonRules) tombstone(last *revision) *proto.Session {
	end := proto.End{At: moment(r.clock.Next(0), r.shared)}
	tombstone := &proto.Session{
		Version: last.Version, Writes: last.Session.Writes, Changed: last.Changed,
		Created: last.Created, LastAccess: last.LastAccess, LoginAge: last.LoginAge,
		Nonce: last.Nonce, Unbound: last.Unbound, Parent: last.Parent, Request: last.Request, End: &end,
	}
	tombstone.DeletedBy = last.DeletedBy
	tombstone.Application = last.Application
	if last.IsToken() {
		tombstone.Remember = last.Remember
	}
	// A chain stops before a record without Grace. Logins and logouts in flight under the previous ID must still reach
	// this tombstone.
	if last.Grace != nil {
		tombstone.Grace = &proto.Grace{Cleared: true}
	}
	if !last.isLive() {
		end = *last.End
	}
	end.Deleted = true
	if last.listened() {
		keepState(tombstone, last)
		tombstone.Route = last.Route
		queued := max(end.At, proto.VersionAt(r.now))
		tombstone.Notice = &proto.Notice{Session: last.key.ID, User: last.User, Queued: queued}
	}
	return tombstone
}

// keepState makes a tombstone keep what a listener or a login needs of its session.
func keepState(tombstone *proto.Session, last *revision) {
	tombstone.Attributes = last.Attributes
	tombstone.Idle, tombstone.Absolute = last.Idle, last.Absolute
	tombstone.Listener = last.Listener
}

// end replaces entry with a tombstone. Every session ends here, unless the store is full or expires it first.
func (r commonRules) end(p *plan, entry *storedRevision, tombstone *proto.Session, cause proto.Cause) {
	r.stamp(tombstone)
	write := r.newWrite(entry.Value.key, entry, tombstone, entry.Value.endEvent(cause))
	r.put(p, write)
	alreadyDue := cause == proto.Expired && entry.Value.RemindedUntil != 0
	if tombstone.Notice != nil && !alreadyDue {
		early := r.reminderOf(write.Value)
		early.optional = true
		p.reminders = append(p.reminders, early)
	}
}
