package quota

import (
	"errors"
	"fmt"

	"klatch/proto"
	"klatch/store"
)

// Class is a category of stored data with its own limit.
type Class uint8

// The classes.
const (
	Sessions      Class = iota
	Documents           // also kinds of client data that this release does not know
	Redis               // Redis keys that count against maxmemory
	RedisSessions       // Redis keys that are declared as sessions or locks
	Idempotency         // idempotency records
	Internal            // metadata, tombstones and expired values; never refused
	classes
)

// classInfo describes the classes. Their stops form the reserve: each class leaves room for those that stop later, and
// the last 5 % are for the writes that are never refused.
var classInfo = [classes]struct {
	name    string
	kind    proto.Kind // the records to measure
	setting string
	stop    float64 // the fullness of the store from which the class cannot grow
}{
	Sessions:      {"sessions", proto.KindSession, "quota.sessions", 0.95},
	Documents:     {"documents", proto.KindDocument, "quota.documents", 0.85},
	Redis:         {"redis", proto.KindValue, "redis.maxmemory", 0.85},
	RedisSessions: {"redis.sessions", proto.KindValue, "quota.sessions", 0.95},
	Idempotency:   {"idempotency", proto.KindOperation, "quota.idempotency", 0.9},
	Internal:      {name: "internal"},
}

// String returns the name used in metrics and messages.
func (c Class) String() string { return classInfo[c].name }

// ClassOf returns the class of a kind's records. Redis values have several, so their writes name their own.
func ClassOf(kind proto.Kind) Class {
	switch {
	case kind == proto.KindSession:
		return Sessions
	case kind == proto.KindOperation:
		return Idempotency
	case kind.Class() == proto.ClientData:
		return Documents
	default:
		return Internal
	}
}

// Usage is a number of bytes for each class.
type Usage [classes]int64

// Total returns the sum of all classes.
func (u Usage) Total() (bytes int64) {
	for _, n := range u {
		bytes += n
	}
	return bytes
}

// Add adds other to u.
func (u *Usage) Add(other Usage) {
	for class, n := range other {
		u[class] += n
	}
}

// Policy selects the Redis keys to evict at the limit.
type Policy string

// The policies, with the names and meanings that they have in Redis.
const (
	NoEviction  Policy = "noeviction"
	AllKeysLRU  Policy = "allkeys-lru"
	VolatileLRU Policy = "volatile-lru"
	VolatileTTL Policy = "volatile-ttl"
)

// Limits are one tenant's limits, in bytes. Zero means unlimited.
type Limits struct {
	Sessions    int64 // applies to Sessions and to RedisSessions, separately
	Documents   int64
	Idempotency int64
	Redis       int64
	Policy      Policy // default NoEviction
}

// Of returns the limit of a class.
func (l *Limits) Of(c Class) int64 {
	return Usage{
		Sessions: l.Sessions, RedisSessions: l.Sessions, Documents: l.Documents, Redis: l.Redis,
		Idempotency: l.Idempotency,
	}[c]
}

func (l *Limits) evicts(c Class) bool {
	return c == Redis && l.Redis > 0 && l.Policy != "" && l.Policy != NoEviction
}

// Charge is the effect of one write on its tenant's usage.
type Charge struct {
	Tenant   string
	Class    Class
	Old, New int64 // the record's size in bytes before and after the write; zero if it is absent or deleted
	// Exempt marks a write that is counted but never refused, because a delete or the save of a session depends on it.
	Exempt bool
}

// refusable reports whether the write needs room in its quota and in the store. Existing sessions may always grow.
func (c Charge) refusable() bool {
	saved := c.Old > 0 && (c.Class == Sessions || c.Class == RedisSessions)
	return c.New > c.Old && c.Class != Internal && !saved && !c.Exempt
}

// Refused reports whether a write failed for lack of space, either in its quota or in the store.
func Refused(err error) bool {
	return errors.Is(err, store.ErrOverQuota) || errors.Is(err, store.ErrFull)
}

func exceeded(c Class) error {
	return &store.RefusedError{
		Reason: fmt.Sprintf("the tenant is over its quota for %s: delete some data, or raise %s",
			c, classInfo[c].setting),
		Cause: store.ErrOverQuota,
	}
}

// Cache writes of more than smallBytes stop first, at a fullness of stopLarge. That includes overwrites, which leave
// old revisions. Small keys last longer because they include the counters of rate limiters, on which logins may depend.
const (
	stopLarge  = 0.7
	smallBytes = 1 << 10
)

var errReserved = &store.RefusedError{
	Reason: "the store is nearly full, and the rest is reserved for sessions: " +
		"delete data, lower the quotas, or use a larger store",
	Cause: store.ErrFull,
}

// reserved reports whether a write needs space that is reserved for more important ones.
func (c Charge) reserved(fullness float64) bool {
	return c.Class == Redis && c.New > smallBytes && fullness >= stopLarge ||
		c.refusable() && fullness >= classInfo[c.Class].stop
}
