package rules

import (
	"slices"
	"sync/atomic"
	"time"

	"klatch/proto"
)

// IdleTolerance lets a session expire late by one tenth of its idle timeout. Accesses within that window are not
// written to the store.
const IdleTolerance = 10

// Revision is a decoded session record. It is shared between requests and immutable, except for touched and recorded.
type Revision struct {
	*proto.Session
	Key proto.Key

	// Superseded is set if another writer had already replaced this revision by the time the write was confirmed. The
	// next save must reload first. Superseded revisions are never cached.
	Superseded bool
	// LoggedOut is set if the node knew of the session's logout when it read this live record; see package replay.
	LoggedOut bool

	// Recorded is set when a peer announces that it has written a later access time.
	Recorded atomic.Bool
	// touched is the last access time that is stored or being written by this node, in Unix milliseconds.
	touched atomic.Int64
}

func NewRevision(key proto.Key, record *proto.Session) *Revision {
	r := &Revision{Session: record, Key: key}
	r.touched.Store(record.LastAccess.UnixMilli())
	return r
}

// Versions implements record.Value.
func (r *Revision) Versions() (version, changed proto.Version) {
	return r.Version, r.Changed
}

// Writes implements record.Tracked.
func (r *Revision) Writes() []proto.Write { return r.Session.Writes }

// Size implements record.Value.
func (r *Revision) Size() int {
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

// Weight returns what the record counts against its tenant's quota.
func (r *Revision) Weight() int {
	if r.IsTombstone() {
		return 0
	}
	return r.storedSize()
}

// storedSize estimates the size of the record in the store.
func (r *Revision) storedSize() int {
	return r.Size() - r.Attributes.Size() + r.Attributes.StoredSize()
}

// Retained returns roughly how many bytes a tombstone counts as quota.Ended. It is zero for other records.
func (r *Revision) Retained() int64 {
	keepsState := r.Notice != nil || r.Attributes.Len() > 0 || r.isForward()
	if !r.IsTombstone() || !keepsState {
		return 0
	}
	return int64(r.storedSize())
}

// The record of a session ID is in one of three states, and never returns to an earlier one:
//
//	live ──rotation or login──▶ alias ──logout──▶ tombstone
//	  └────logout, expiry, revocation or eviction────▲

// IsLive reports whether the ID is the session's current one. The session may still be past its deadline.
func (r *Revision) IsLive() bool { return r.End == nil }

// isAlias reports whether the session goes on under another ID. The record has the state from before that rotation.
func (r *Revision) isAlias() bool { return r.End != nil && !r.End.Deleted }

// IsTombstone reports whether the ID has ended for good.
func (r *Revision) IsTombstone() bool { return r.End != nil && r.End.Deleted }

// IsRevoked reports whether the record is the tombstone of a session whose user has logged out everywhere. No other
// tombstone keeps its user.
func (r *Revision) IsRevoked() bool { return r.IsTombstone() && r.User != "" }

// isResumed reports whether the record is the tombstone of a logout that was only the first step of a login.
func (r *Revision) isResumed() bool { return r.IsReplaced() && r.DeletedBy == resumed }

// IsReplaced reports whether a login or a rotation has issued another ID in place of this one. That is true of every
// alias, and of some tombstones.
func (r *Revision) IsReplaced() bool { return r.End != nil && r.End.Successor != "" }

// Gone returns the error for a request that can no longer save to this ID.
func (r *Revision) Gone() error {
	switch {
	case r.IsReplaced():
		return ErrReplaced
	case r.IsLive():
		return ErrUserChanged
	}
	return ErrGone
}

// Expired implements record.Value.
func (r *Revision) Expired(now time.Time) bool {
	deadline, ok := r.Deadline()
	return r.IsTombstone() || ok && !now.Before(deadline)
}

// Deadline returns when the record expires if left idle, or false if it never does.
func (r *Revision) Deadline() (time.Time, bool) {
	if !r.IsLive() {
		return r.End.Until, true
	}
	var deadline time.Time
	if idle := r.EffectiveIdle(); idle > 0 {
		deadline = r.LastTouch().Add(idle + idle/IdleTolerance)
	}
	if absolute := r.Absolute; absolute > 0 {
		end := r.LoggedIn().Add(absolute)
		if deadline.IsZero() || end.Before(deadline) {
			deadline = end
		}
	}
	return deadline, !deadline.IsZero()
}

// LastTouch returns the last access time that is stored, or that this node is writing.
func (r *Revision) LastTouch() time.Time { return time.UnixMilli(r.touched.Load()) }

// EffectiveIdle returns the effective idle timeout, or zero for none.
func (r *Revision) EffectiveIdle() time.Duration {
	if first := r.FirstIdle; r.Unvisited() && (r.Idle == 0 || first < r.Idle) {
		return first
	}
	return r.Idle
}

// Unvisited reports whether the visitor has neither returned with the cookie nor logged in. Such sessions get a shorter
// idle timeout, because bots never return.
func (r *Revision) Unvisited() bool {
	return r.FirstIdle > 0 && r.User == "" && r.IsLive()
}

// EndEvent returns the session's Destroyed or Expired event.
func (r *Revision) EndEvent(cause proto.Cause) proto.Event {
	return eventOf(r.Key, r.Session, cause)
}

// ClaimTouch reports whether the caller should write now as the access time. Only one concurrent caller wins the claim.
// If its write fails, it must call unclaim so that another caller can retry.
func (r *Revision) ClaimTouch(now time.Time) (unclaim func(), claimed bool) {
	idle := r.Idle
	known := r.touched.Load()
	ms := now.UnixMilli()
	if r.Unvisited() && known == r.LastAccess.UnixMilli() { // otherwise already claimed
		ms = max(ms, known+1)
	} else if idle == 0 || !r.IsLive() || ms-known <= int64(idle/IdleTolerance/time.Millisecond) {
		return nil, false
	}
	if !r.touched.CompareAndSwap(known, ms) {
		return nil, false
	}
	return func() { r.touched.CompareAndSwap(ms, known) }, true
}

// Covers reports whether the revision has recorded a visit at the given time.
func (r *Revision) Covers(visit time.Time) bool {
	return !r.Unvisited() && r.LastAccess.UnixMilli() >= visit.UnixMilli()
}

// Later returns the later of two times. It keeps access times monotonic when this node's clock lags.
func Later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// UserKey returns the key of the record of the session's user.
func (r *Revision) UserKey() proto.Key { return UserKey(r.Key.Tenant, r.User) }

// SuccessorKey returns the key of the ID that has replaced this one.
func (r *Revision) SuccessorKey() proto.Key { return SessionKey(r.Key.Tenant, r.End.Successor) }

// HasListener reports whether the record is a live session with a listener. An alias is not: its listener waits for the
// end of the successor.
func (r *Revision) HasListener() bool { return r.Listener != "" && r.IsLive() }

func SessionKey(tenant, id string) proto.Key {
	return proto.Key{Tenant: tenant, Kind: proto.KindSession, ID: id}
}

// IsListed reports whether an application's listings show the record, given the tenant's current epoch. A rotated
// session is listed only under its new ID.
func (r *Revision) IsListed(a Application, epoch proto.Version) bool {
	return r.IsLive() && r.TenantEpoch == epoch && a.Sees(r.Session)
}
