package session

import (
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// idleTolerance sets how late a session may expire: by one tenth of its idle timeout. Accesses within this tenth are not written to
// the store.
const idleTolerance = 10

var _ record.Tracked = (*revision)(nil)

// revision is one decoded record in memory. Requests share it, so only touched and recorded may change.
type revision struct {
	key    proto.Key // after a rotation, the client may know the session by another id
	record *proto.Session

	// superseded is true if another writer had already replaced this revision when the store's answer arrived. The next save must
	// read a newer revision first. No cache has a superseded revision.
	superseded bool

	// recorded is true if another node has sent the news that it has written a later access.
	recorded atomic.Bool
	// touched is the last access, in Unix milliseconds, that the store has or that this node is writing.
	touched atomic.Int64
}

func newRevision(key proto.Key, record *proto.Session) *revision {
	r := &revision{key: key, record: record}
	r.touched.Store(record.LastAccess.UnixMilli())
	return r
}

// Versions implements record.Value.
func (r *revision) Versions() (version, changed proto.Version) {
	return r.record.Version, r.record.Changed
}

// Writes implements record.Tracked.
func (r *revision) Writes() []proto.Write { return r.record.Writes }

// Size implements record.Value.
func (r *revision) Size() int {
	const structs, perWrite = 304, 16 // TestMemoryOfACachedSession compares the result with the heap
	return structs + r.record.Attributes.Size() + perWrite*cap(r.record.Writes) + len(r.record.User) + len(r.record.Route)
}

// Expired implements record.Value.
func (r *revision) Expired(now time.Time) bool {
	deadline, ok := r.deadline()
	return ok && !now.Before(deadline)
}

// deadline returns when the record ends if no request uses it, and false if it never ends. After a rotation, a client may still
// have a lease under the old id. The old record stays as long as this lease, because the client finds the session through the old
// record.
func (r *revision) deadline() (time.Time, bool) {
	end, ok := r.shownUntil()
	if lease := r.record.Lease; r.record.Successor != nil && lease != nil {
		// Other nodes count the time to live from the moment when they first saw the lease. So the lease may live twice as long.
		end = later(end, lease.Renewed.Time().Add(2*lease.TTL))
	}
	return end, ok
}

// shows reports whether requests may still read the record. After a rotation, the record of the old id can be read only for a
// short time.
func (r *revision) shows(now time.Time) bool {
	end, _ := r.shownUntil()
	return r.record.Successor == nil || now.Before(end)
}

// shownUntil returns until when requests may read the record, and false if there is no limit.
func (r *revision) shownUntil() (time.Time, bool) {
	var deadline time.Time
	if idle := r.idle(); idle > 0 {
		deadline = time.UnixMilli(r.touched.Load()).Add(idle + idle/idleTolerance)
	}
	if absolute := r.record.Absolute; absolute > 0 {
		end := r.record.Created.Add(absolute)
		if deadline.IsZero() || end.Before(deadline) {
			deadline = end
		}
	}
	if next := r.record.Successor; next != nil && (deadline.IsZero() || next.Until.Before(deadline)) {
		deadline = next.Until
	}
	return deadline, !deadline.IsZero()
}

// idle returns the idle timeout that applies now. Zero means never.
func (r *revision) idle() time.Duration {
	if first := r.record.FirstIdle; r.unvisited() && (r.record.Idle == 0 || first < r.record.Idle) {
		return first
	}
	return r.record.Idle
}

// unvisited reports whether the visitor has neither come back with the cookie nor logged in. Robots never come back, so such a
// session has a shorter idle timeout.
func (r *revision) unvisited() bool {
	return r.record.FirstIdle > 0 && r.record.User == "" && r.record.Successor == nil
}

// endEvent returns the event for the end of the session. deleted is false if the session has expired.
func (r *revision) endEvent(deleted bool) proto.Event {
	cause := proto.Expired
	if deleted {
		cause = proto.Destroyed
	}
	return proto.Event{Key: r.key, Cause: cause, Previous: r.record.Changed, User: r.record.User}
}

// claimTouch reports whether the caller must write an access at now to the store. Only one of several callers gets true. If this
// caller cannot write the access, it must call unclaim, so that another caller can write it.
func (r *revision) claimTouch(now time.Time) (unclaim func(), claimed bool) {
	idle := r.record.Idle
	known := r.touched.Load()
	ms := now.UnixMilli()
	if r.unvisited() && known == r.record.LastAccess.UnixMilli() { // if they differ, another caller writes this access
		ms = max(ms, known+1)
	} else if idle == 0 || r.record.Successor != nil || ms-known <= int64(idle/idleTolerance/time.Millisecond) {
		return nil, false
	}
	if !r.touched.CompareAndSwap(known, ms) {
		return nil, false
	}
	return func() { r.touched.CompareAndSwap(ms, known) }, true
}

// later returns the later of two times. It keeps the last access of a session from moving back if the clock of this node is
// behind.
func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
