package keyspace

import (
	"cmp"
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is a decoded record in the near cache. It is immutable except for touched and read.
//
// A hit in a large cache spends most of its time on CPU cache misses, one for each pointer that it follows. So the
// record, and the list of members of a string, are part of the revision.
type revision struct {
	record Value
	member [1][]byte // backs record.Members if there is only one
	size   int       // of the encoded record
	// touched is the value with an extended deadline that has not been written. See movesDeadline.
	touched atomic.Pointer[Value]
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
	return !r.record.Expires.IsZero() && !now.Before(r.record.Expires.Add(r.record.Slack))
}

// value returns the record's value as of now, or nil if it has none. flushed is the version of the last Flush.
func (r *revision) value(now time.Time, flushed proto.Version) *Value {
	if r.record.Type == 0 || r.record.Version <= flushed || r.Expired(now) {
		return nil
	}
	v := cmp.Or(r.touched.Load(), &r.record)
	if r.record.Slack > 0 && !now.Before(v.Expires) {
		// Another node may have extended the deadline, by at most Slack. A live value must not have one in the past.
		v = v.Clone()
		v.Expires = r.record.Expires.Add(r.record.Slack)
	}
	return v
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

// Session libraries send EXPIRE on every request, extending a TTL of a day by a few seconds. To avoid a write per
// request, the new deadline is kept in memory until it has moved by a tenth of the TTL. The record's Slack keeps other
// nodes from expiring the value early.
const (
	slackPart = 10
	// minSlackTTL is the shortest TTL that may be extended without a write.
	minSlackTTL = time.Minute
)

// movesDeadline reports whether next differs from old only by a slightly later deadline. Lock deadlines are always
// exact.
func movesDeadline(old, next *Value, now time.Time) bool {
	moved, ttl := next.Expires.Sub(old.Expires), next.Expires.Sub(now)
	return len(old.Members) > 0 && len(next.Members) == len(old.Members) && &next.Members[0] == &old.Members[0] &&
		!old.Expires.IsZero() && moved >= 0 && moved <= ttl/slackPart && ttl >= minSlackTTL && !old.Lock
}
