package rules

import (
	"time"

	"klatch/proto"
)

// This file holds the rules for the end of a session.
//
// A session that ends leaves a tombstone. It keeps a repeated create from resurrecting the session, and tells a request
// that loads late whether the session existed when that request began. Tombstones are not cached, and no quota refuses
// them. Those that keep the state of their session count as quota.Ended, and lose it if that is over its limit.

// retryWindow is how long a client may repeat a create or a login for which it has supplied the secret.
const retryWindow = 10 * time.Minute

// DeleteOptions configures sessiondb.Manager.DeleteWith.
type DeleteOptions struct {
	// Proof is the sessiondb.Session.Proof of the request's earlier read. If the ID has been rotated since that read,
	// the session is deleted under its new ID.
	Proof string
	// IfMatch, unless zero, is the required version. A session at another version results in a ConflictError, and a
	// missing session in ErrNotFound.
	IfMatch proto.Version
	// Handled means that the caller does the work of the session's listener itself. If there is a listener, the session
	// is queued as that caller's sessiondb.Claim. All callers but the one that ends it get ErrNotFound.
	Handled bool
	// Lease is the caller's lock token, if it has one. It affects only Deleted.Intact.
	Lease proto.Version
}

// Deletion is a request to end a session.
type Deletion struct {
	DeleteOptions
	Began  proto.Version
	Evicts bool // its user has too many sessions
}

// Delete ends a session. If the ID was rotated after the request began, delete ends the last successor. A request that
// began after the rotation could be an attacker's, and ends only the alias.
func (r Common) Delete(read Fetched, d Deletion) (Plan, error) {
	own := read.Chain[0]
	target := read.Chain.Last()
	by := ParseOrigin(d.Proof)
	early := AccessTo(own.Value, d.Began, d.Proof) != MayRead || by.predatesUserOf(own.Value)
	if !early {
		target = own
	}
	if target.Value.IsTombstone() && early && d.Proof != "" {
		return r.deleteAgain(target, by), nil
	}
	if target.Value.IsTombstone() {
		return Plan{Unchanged: target, Repeated: true}, nil
	}
	if err := checkVersion(own.Value.Session, d.IfMatch); err != nil {
		return Plan{}, err
	}
	// A thief could keep a stolen session alive by saving so often that the logout loses every compare-and-swap. So a
	// starved logout writes unconditionally.
	if read.Starved && d.IfMatch == 0 {
		target = Stored{Value: target.Value}
		by = origin{} // the write may replace another request's tombstone, so this request may not undo it
	}
	p := Plan{Quiet: true} // Manager.delete waits for the peers itself
	lease := own.Value.Lease
	p.Intact = own.Value.IsLive() && !read.Starved && (lease == nil || lease.Token == d.Lease)
	tombstone := r.logoutTombstone(target.Value, by)
	if d.Handled && tombstone.Notice != nil {
		tombstone.Notice.Claimed = r.nextClaim(0)
		p.Receipt = NewRevision(target.Value.Key, tombstone).Receipt()
	}
	r.end(&p, target, tombstone, proto.Destroyed)
	return p, nil
}

// deleteAgain notes the logout of a request whose session has already ended, so that no other request can undo it.
func (r Common) deleteAgain(entry Stored, by origin) Plan {
	first := entry.Value.DeletedBy
	if first == by.deleter() || first == otherRequests {
		return Plan{Unchanged: entry, Repeated: true}
	}
	next := r.NextRecord(entry.Value)
	next.DeletedBy = otherRequests
	if first == 0 {
		next.DeletedBy = by.deleter()
	}
	p := r.Replace(entry, next)
	p.Repeated = true
	return p
}

// logoutTombstone is like tombstone for a request's logout.
func (r Common) logoutTombstone(last *Revision, by origin) *proto.Session {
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

// Reap ends a session that a read has found invalid: it has expired, LogoutAll has ended its epoch, or its user has
// revoked it. revoker is the user's record in the last case, and otherwise nil. Whichever happened first is the cause.
func (r Common) Reap(entry Stored, revoker *User, epoch proto.Version) (p Plan, cause proto.Cause) {
	last := entry.Value
	tombstone := r.tombstone(last)
	end := tombstone.End
	loggedOut := last.TenantEpoch != epoch
	if loggedOut {
		end.At = min(end.At, epoch)
	}
	deadline, _ := last.Deadline()
	expiredAt := max(proto.VersionAt(deadline), last.Changed) // a save may have set a deadline in the past
	expiredBefore := func(at proto.Version) bool { return last.Expired(r.Earliest) && expiredAt < at }
	var revokedAt proto.Version
	if revoker != nil {
		revokedAt = proto.Version(revoker.revocation(last.Application.String()).Epoch)
	}
	revoked := revoker != nil && !expiredBefore(revokedAt)
	if revoked && revoker.Lost { // a missing user's record may simply have expired along with the session
		revoked = !last.Expired(r.Earliest)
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
	p.Quiet = true // the peers already reject the session
	r.end(&p, entry, tombstone, cause)
	return p, cause
}

// Abandon returns the write of a tombstone for an ID whose session may or may not have been created. It has no Base.
func (r Common) Abandon(key proto.Key, nonce uint64) Write {
	tombstone := r.tombstone(NewRevision(key, &proto.Session{Created: r.Now, LastAccess: r.Now, Nonce: nonce}))
	r.stamp(tombstone)
	return r.newWrite(key, Stored{}, tombstone)
}

// tombstone returns the record that ends the ID of last now.
func (r Common) tombstone(last *Revision) *proto.Session {
	end := proto.End{At: Moment(r.Clock.Next(0), r.Shared)}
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
	if !last.IsLive() {
		end = *last.End
	}
	end.Deleted = true
	if last.HasListener() {
		keepState(tombstone, last)
		tombstone.Route = last.Route
		queued := max(end.At, proto.VersionAt(r.Now))
		tombstone.Notice = &proto.Notice{Session: last.Key.ID, User: last.User, Queued: queued}
	}
	return tombstone
}

// keepState makes a tombstone keep what a listener or a login needs of its session.
func keepState(tombstone *proto.Session, last *Revision) {
	tombstone.Attributes = last.Attributes
	tombstone.Idle, tombstone.Absolute = last.Idle, last.Absolute
	tombstone.Listener = last.Listener
}

// end replaces entry with a tombstone. Every session ends here, unless the store is full or expires it first.
func (r Common) end(p *Plan, entry Stored, tombstone *proto.Session, cause proto.Cause) {
	r.stamp(tombstone)
	write := r.newWrite(entry.Value.Key, entry, tombstone, entry.Value.EndEvent(cause))
	r.put(p, write)
	alreadyDue := cause == proto.Expired && entry.Value.RemindedUntil != 0
	if tombstone.Notice != nil && !alreadyDue {
		early := r.reminderOf(write.Value)
		early.Optional = true
		p.Reminders = append(p.Reminders, early)
	}
}
