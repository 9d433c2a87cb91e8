package keyspace

import (
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is a decoded record in the near cache. It is immutable except for read.
//
// A hit in a large cache spends most of its time on CPU cache misses, one for each pointer that it follows. So the
// record, and the list of members of a string, are part of the revision.
type revision struct {
	record Value
	member [1][]byte // backs record.Members if there is only one
	size   int       // of the encoded record
	// read is when a client last used the value, in Unix milliseconds. Eviction ranks by it.
	read atomic.Int64
}

// seal completes a revision whose record is set and has the given encoding, and returns it.
func (r *revision) seal(encoded []byte) *revision {
	r.size = len(encoded)
	if len(r.record.Members) == 1 {
		r.member[0], r.record.Members = r.record.Members[0], r.member[:]
	}
	return r
}

// cacheEntry is a revision with its CAS value. A nil pointer stands for a missing record.
type cacheEntry = record.Entry[*revision]

var _ record.Tracked = (*revision)(nil)

// Versions implements record.Value.
func (r *revision) Versions() (version, changed proto.Version) {
	return r.record.Version, r.record.Version
}

// Writes implements record.Tracked.
func (r *revision) Writes() []proto.Write { return r.record.Writes }

// Size implements record.Value.
func (r *revision) Size() int { return r.size + 32*len(r.record.Members) + 300 }

// Expired implements record.Value.
func (r *revision) Expired(now time.Time) bool {
	return !r.record.Expires.IsZero() && !now.Before(r.record.Expires)
}

// value returns the record's value as of now, or nil if it has none. flushed is the version of the last Flush.
func (r *revision) value(now time.Time, flushed proto.Version) *Value {
	if r.record.Type == 0 || r.record.flushedBy(flushed) || r.Expired(now) {
		return nil
	}
	return &r.record
}

// valueOf is like revision.value, for an entry that may be nil.
func valueOf(e *cacheEntry, now time.Time, flushed proto.Version) *Value {
	if e == nil {
		return nil
	}
	return e.Value.value(now, flushed)
}

// noteRead records a use of an entry, which may be nil. The readers of a hot key rarely write to it.
func noteRead(e *cacheEntry, now time.Time) {
	if ms := now.UnixMilli(); e != nil && e.Value.read.Load() < ms {
		e.Value.read.Store(ms)
	}
}
