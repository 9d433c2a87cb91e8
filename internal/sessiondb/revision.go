package sessiondb

import (
	"slices"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/proto"
)

// idleTolerance lets a session expire late by one tenth of its idle timeout. Accesses within that window are not
// written to the store.
const idleTolerance = 10

var _ record.Tracked = (*revision)(nil)

// revision is a decoded session record. It is shared between requests and immutable, except for touched and recorded.
type revision struct {
	*proto.Session
	key proto.Key

	// superseded is set if another writer had already replaced this revision by the time the write was confirmed. The
	// next save must reload first. Superseded revisions are never cached.
	superseded bool
	// loggedOut is set if the node knew of the session's logout when it read this live record; see replay.go.
	loggedOut bool

	// recorded is set when a peer announces that it has written a later access time.
	recorded atomic.Bool
	// touched is the last access time that is stored or being written by this node, in Unix milliseconds.
	touched atomic.Int64
}

// storedRevision is a revision together with its CAS in the store.
type storedRevision = record.Entry[*revision]

// revisionWrite is a write of a session record.
type revisionWrite = record.Write[*revision]

func newRevision(key proto.Key, record *proto.Session) *revision {
	r := &revision{Session: record, key: key}
	r.touched.Store(record.LastAccess.UnixMilli())
	return r
}

// Versions implements record.Value.
func (r *revision) Versions() (version, changed proto.Version) {
	return r.Version, r.Changed
}

// Writes implements record.Tracked.
func (r *revision) Writes() []proto.Write { return r.Session.Writes }

// Size implements record.Value.
func (r *revision) Size() int {
	// TestCachedSessionMemory compares the result with the heap.
	const structs, grace, perWrite, perName = 368, 80, 16, 16
	size := structs + r.Attributes.Size() + perWrite*cap(r.Session.Writes) + len(r.User) + len(r.Route)
	size += 8*cap(r.Saves) + len(r.RememberToken())
	if r.Grace != nil {
		size += grace
		for _, name := range slices.Concat(r.Grace.Written, r.Grace.Added) {
			size += perName + len(name)
		}
	}
	return size
}

// weight returns what the record counts against its tenant's quota.
func (r *revision) weight() int {
	if r.isTombstone() {
		return 0
	}
	return r.storedSize()
}

// storedSize estimates the size of the record in the store.
func (r *revision) storedSize() int {
	return r.Size() - r.Attributes.Size() + r.Attributes.StoredSize()
}

// retained returns roughly how many bytes a tombstone counts as quota.Ended. It is zero for other records.
func (r *revision) retained() int64 {
	if !r.isTombstone() || r.Notice == nil && r.Attributes.Len() == 0 {
		return 0
	}
	return int64(r.storedSize())
}

// deadClass returns the quota class of a tombstone or an expired record.
func (r *revision) deadClass() quota.Class {
	if r.listened() || r.retained() > 0 {
		return quota.Ended
	}
	return quota.Internal
}

// The record of a session ID is in one of three states, and never returns to an earlier one:
//
//	live ──rotation or login──▶ alias ──logout──▶ tombstone
//	  └────logout, expiry, revocation or eviction────▲

// isLive reports whether the ID is the session's current one. The session may still be past its deadline.
func (r *revision) isLive() bool { return r.End == nil }

// isAlias reports whether the session goes on under another ID. The record has the state from before that rotation.
func (r *revision) isAlias() bool { return r.End != nil && !r.End.Deleted }

// isTombstone reports whether the ID has ended for good.
func (r *revision) isTombstone() bool { return r.End != nil && r.End.Deleted }

// isRevoked reports whether the record is the tombstone of a session whose user has logged out everywhere. No other
// tombstone keeps its user.
func (r *revision) isRevoked() bool { return r.isTombstone() && r.User != "" }

// isResumed reports whether the record is the tombstone of a logout that was only the first step of a login.
func (r *revision) isResumed() bool { return r.replaced() && r.DeletedBy == resumed }

// replaced reports whether a login or a rotation has issued another ID in place of this one. That is true of every
// alias, and of some tombstones.
func (r *revision) replaced() bool { return r.End != nil && r.End.Successor != "" }

// gone returns the error for a request that can no longer save to this ID.
func (r *revision) gone() error {
	switch {
	case r.replaced():
		return ErrReplaced
	case r.isLive():
		return errUserChanged
	}
	return ErrGone
}

// Expired implements record.Value.
func (r *revision) Expired(now time.Time) bool {
	deadline, ok := r.deadline()
	return r.isTombstone() || ok && !now.Before(deadline)
}

// deadline returns when the record expires if left idle, or false if it never does.
func (r *revision) deadline() (time.Time, bool) {
	if !r.isLive() {
		return r.End.Until, true
	}
	var deadline time.Time
	if idle := r.idle(); idle > 0 {
		deadline = time.UnixMilli(r.touched.Load()).Add(idle + idle/idleTolerance)
	}
	if absolute := r.Absolute; absolute > 0 {
		end := r.LoggedIn().Add(absolute)
		if deadline.IsZero() || end.Before(deadline) {
			deadline = end
		}
	}
	return deadline, !deadline.IsZero()
}

// idle returns the effective idle timeout, or zero for none.
func (r *revision) idle() time.Duration {
	if first := r.FirstIdle; r.unvisited() && (r.Idle == 0 || first < r.Idle) {
		return first
	}
	return r.Idle
}

// unvisited reports whether the visitor has neither returned with the cookie nor logged in. Such sessions get a shorter
// idle timeout, because bots never return.
func (r *revision) unvisited() bool {
	return r.FirstIdle > 0 && r.User == "" && r.isLive()
}

// endEvent returns the session's Destroyed or Expired event.
func (r *revision) endEvent(cause proto.Cause) proto.Event {
	return eventOf(r.key, r.Session, cause)
}

// claimTouch reports whether the caller should write now as the access time. Only one concurrent caller wins the claim.
// If its write fails, it must call unclaim so that another caller can retry.
func (r *revision) claimTouch(now time.Time) (unclaim func(), claimed bool) {
	idle := r.Idle
	known := r.touched.Load()
	ms := now.UnixMilli()
	if r.unvisited() && known == r.LastAccess.UnixMilli() { // otherwise already claimed
		ms = max(ms, known+1)
	} else if idle == 0 || !r.isLive() || ms-known <= int64(idle/idleTolerance/time.Millisecond) {
		return nil, false
	}
	if !r.touched.CompareAndSwap(known, ms) {
		return nil, false
	}
	return func() { r.touched.CompareAndSwap(ms, known) }, true
}

// covers reports whether the revision has recorded a visit at the given time.
func (r *revision) covers(visit time.Time) bool {
	return !r.unvisited() && r.LastAccess.UnixMilli() >= visit.UnixMilli()
}

// later returns the later of two times. It keeps access times monotonic when this node's clock lags.
func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// userKey returns the key of the record of the session's user.
func (r *revision) userKey() proto.Key { return userKey(r.key.Tenant, r.User) }

// successorKey returns the key of the ID that has replaced this one.
func (r *revision) successorKey() proto.Key { return sessionKey(r.key.Tenant, r.End.Successor) }

// listened reports whether the record is a live session with a listener. An alias is not: its listener waits for the
// end of the successor.
func (r *revision) listened() bool { return r.Listener != "" && r.isLive() }
