package clock

import (
	"cmp"
	"sync/atomic"
	"time"
)

// Tolerance is the difference up to which two clocks agree.
const Tolerance = time.Second

// Interval is the present according to clocks that may disagree, like TrueTime's interval (Corbett et al., "Spanner",
// 2012). A deadline has passed if it has at Earliest, and has not if it has not at Latest. In between, nobody knows. A
// new deadline counts from Latest, so that it is in the future by every clock.
type Interval struct {
	Earliest time.Time // zero until the clocks have been compared, so that no deadline has passed
	Latest   time.Time
}

// Until returns the longest time that may remain until a deadline. Before the clocks have been compared, it goes by
// this node's.
func (i Interval) Until(deadline time.Time) time.Duration {
	return deadline.Sub(cmp.Or(i.Earliest, i.Latest))
}

// Skew widens a node's wall clock to an [Interval] that includes the clocks of its cluster. While they agree, the
// interval is a single point. It is safe for concurrent use, and lock-free.
type Skew struct {
	now     func() time.Time
	created time.Time
	offsets atomic.Pointer[Offsets] // nil if there is no other clock
}

// Offsets is the result of comparing a node's clock with those of its cluster.
type Offsets struct {
	// Unknown means that there may be other clocks, which have yet to be compared.
	Unknown bool
	// Low and High are the lower and the upper median of how far the peers' clocks are ahead of the node's. If the
	// node's clock lies between them, it is the cluster's median itself. Otherwise the nearer of the two is.
	Low, High time.Duration
	// Shared is how far the upper median of all clocks, including the node's, is ahead of the node's.
	Shared time.Duration
	// Base is the result of [Skew.Base] at the comparison.
	Base time.Time
}

// NewSkew returns a Skew that trusts the wall clock now, until Set is called.
func NewSkew(now func() time.Time) *Skew { return &Skew{now: now, created: time.Now()} }

// Set publishes the result of a comparison. nil means that the node is alone, and trusts its clock.
func (s *Skew) Set(offsets *Offsets) { s.offsets.Store(offsets) }

// Base returns the wall clock less the monotonic clock. It changes only when the wall clock jumps, by the same amount.
func (s *Skew) Base() time.Time { return s.base(s.now()) }

func (s *Skew) base(now time.Time) time.Time { return now.Round(0).Add(-time.Since(s.created)) }

// Now returns the present. If the wall clock has jumped since the last comparison, the other clocks probably have not,
// so the interval widens at once.
func (s *Skew) Now() Interval { return s.around(s.now()) }

// around implements Now. The caller has just read now.
func (s *Skew) around(now time.Time) Interval {
	offsets := s.offsets.Load()
	switch {
	case offsets == nil:
		return Interval{now, now}
	case offsets.Unknown:
		return Interval{Latest: now}
	}
	jump := Significant(s.base(now).Sub(offsets.Base))
	return Interval{
		Earliest: now.Add(min(Significant(offsets.High-jump), 0)),
		Latest:   now.Add(max(Significant(offsets.Low-jump), 0)),
	}
}

// Earliest is like Now().Earliest for an earlier reading of the wall clock, such as the start of a transaction.
func (s *Skew) Earliest(then time.Time) time.Time {
	now := s.now()
	return then.Add(s.around(now).Earliest.Sub(now))
}

// Latest is like Now().Latest for a hot path that has just read the wall clock. It reads no clock itself, so it
// reflects a jump only after the next comparison.
func (s *Skew) Latest(now time.Time) time.Time {
	if offsets := s.offsets.Load(); offsets != nil && offsets.Low > Tolerance {
		return now.Add(offsets.Low)
	}
	return now
}

// Shared converts a reading of the wall clock to the one clock that all nodes choose: the median, or the faster of two
// medians. It may be wrong, so it is not for deadlines, but it puts events on different nodes in order. Like Latest, it
// reads no clock.
func (s *Skew) Shared(now time.Time) time.Time {
	if offsets := s.offsets.Load(); offsets != nil {
		return now.Add(Significant(offsets.Shared))
	}
	return now
}

// Significant returns the difference between two clocks, or zero if it is within [Tolerance].
func Significant(difference time.Duration) time.Duration {
	if difference.Abs() <= Tolerance {
		return 0
	}
	return difference
}
