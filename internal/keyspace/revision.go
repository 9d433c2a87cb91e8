package keyspace

import (
	"sync/atomic"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// revision is one decoded record in the near cache. Only touched changes.
type revision struct {
	record *proto.Value
	size   int
	// touched is the value with a later deadline, if a client has moved the deadline without a write. See postpones.
	touched atomic.Pointer[Value]
}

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

// value returns the value of the record at that time, or nil if there is none. flushed is the version of the last Flush.
func (r *revision) value(now time.Time, flushed proto.Version) *Value {
	if r.record.Type == 0 || r.record.Version <= flushed || r.Expired(now) {
		return nil
	}
	if touched := r.touched.Load(); touched != nil {
		return touched
	}
	return r.record
}

// Session libraries send EXPIRE with each request. It would be a write for each request, although it moves the deadline by some seconds
// of a day. So the store gets such a deadline only after a tenth of the time to live. Until then, this node has it in memory. No other
// node ends the value too early, because the record has a Slack.
const (
	slackPart = 10
	// minSlackTTL is the shortest time to live whose deadline may move without a write.
	minSlackTTL = time.Minute
)

// movesDeadline reports whether the only difference between two values is a slightly later deadline. The deadline of a lock is exact.
func movesDeadline(old, next *Value, now time.Time) bool {
	moved, ttl := next.Expires.Sub(old.Expires), next.Expires.Sub(now)
	return len(old.Members) > 0 && len(next.Members) == len(old.Members) && &next.Members[0] == &old.Members[0] &&
		!old.Expires.IsZero() && moved >= 0 && moved <= ttl/slackPart && ttl >= minSlackTTL && !old.Lock
}
