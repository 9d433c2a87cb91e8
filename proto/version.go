package proto

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// Version is a hybrid logical clock timestamp (Kulkarni et al., "Logical Physical Clocks", 2014): 48 bits of Unix
// milliseconds and a 16-bit counter that overflows into them. A record's version increases with every write, even
// across deletion and re-creation. Zero means no version.
//
// Clients see versions as decimal strings, because JavaScript numbers cannot hold 64 bits.
type Version uint64

// MaxVersion is the highest valid version. It also fits in an int64.
const MaxVersion = Version(1<<63 - 1)

const counterBits = 16

// maxLead bounds how far a remote version can push a [Clock] ahead of wall time.
const maxLead = time.Second

// VersionAt returns the lowest version in the millisecond of t.
func VersionAt(t time.Time) Version { return Version(t.UnixMilli()) << counterBits }

// Time returns the version's physical time, with millisecond precision.
func (v Version) Time() time.Time { return time.UnixMilli(int64(v >> counterBits)) }

// String returns the decimal form that clients use.
func (v Version) String() string { return strconv.FormatUint(uint64(v), 10) }

// ParseVersion parses a decimal version. It rejects signs, spaces and values above [MaxVersion].
func ParseVersion(s string) (Version, error) {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil || Version(n) > MaxVersion {
		return 0, fmt.Errorf("version %.32q is not a decimal number between 0 and %d", s, MaxVersion)
	}
	return Version(n), nil
}

// Clock issues a node's versions. It is safe for concurrent use.
//
// A node with a bad clock may leave a record with a version in the future. That record's next version must be higher
// still, without dragging other records into the future. Clock therefore keeps two counters: it issues odd versions
// after a future one, and even versions otherwise, so none is issued twice.
type Clock struct {
	now func() time.Time

	mu     sync.Mutex    // serializes changes to the fields below
	last   atomic.Uint64 // the highest even version that was issued or observed
	beyond Version       // the highest odd version that was issued
}

// NewClock returns a Clock that reads wall time from now.
func NewClock(now func() time.Time) *Clock { return &Clock{now: now} }

// Next returns a new version higher than prev, the current version of the record being written. Versions never repeat,
// so a version and its writer uniquely identify a write.
func (c *Clock) Next(prev Version) Version {
	now := c.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if prev > VersionAt(now.Add(maxLead)) {
		c.beyond = (max(c.beyond, prev) + 1) | 1
		return c.beyond
	}
	next := (max(c.Read(now), prev) + 2) &^ 1
	c.last.Store(uint64(next))
	return next
}

// Read returns the clock's value at the wall time now, without issuing a version. Later versions are higher.
func (c *Clock) Read(now time.Time) Version { return max(Version(c.last.Load()), VersionAt(now)) }

// Observe advances the clock to a version seen in the store or from a peer, but at most one second past wall time, so
// that one bad clock cannot affect other nodes. Do not pass client-supplied versions.
func (c *Clock) Observe(v Version) {
	limit := VersionAt(c.now().Add(maxLead))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last.Store(max(c.last.Load(), uint64(min(v, limit))))
}
