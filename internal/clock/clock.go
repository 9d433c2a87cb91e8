// Package clock provides elapsed-time measurement, cancelable sleep, keyed deadlines, the syntax of durations, and
// the present as an interval. Elapsed time stays correct across process pauses, system suspend and clock adjustments.
package clock

import (
	"context"
	"sync/atomic"
	"time"
)

// Elapsed returns the time from since to now, as the greater of the monotonic and wall-clock differences. The monotonic
// clock stops during system suspend, and the wall clock may be set back.
func Elapsed(since, now time.Time) time.Duration {
	return max(now.Sub(since), time.Duration(now.UnixNano()-since.UnixNano()))
}

// Instant is a reading of the monotonic and the wall clock, for hot paths that cannot afford the arithmetic of
// [time.Time].
type Instant struct{ monotonic, wall time.Duration }

// origin is the zero point of Instant.monotonic.
var origin = time.Now()

// At returns the instant of t, which must come from [time.Now].
func At(t time.Time) Instant { return Instant{t.Sub(origin), time.Duration(t.UnixNano())} }

// Since is like [Elapsed].
func (i Instant) Since(earlier Instant) time.Duration {
	return max(i.monotonic-earlier.monotonic, i.wall-earlier.wall)
}

// Lease is a period that ends as soon as either clock says so. The zero value has ended. It is safe for concurrent use,
// and lock-free: each clock's deadline is valid by itself, so they need not change together.
type Lease struct{ monotonic, wall atomic.Int64 }

// Renew makes the lease last until d after from.
func (l *Lease) Renew(from Instant, d time.Duration) {
	l.monotonic.Store(int64(from.monotonic + d))
	l.wall.Store(int64(from.wall + d))
}

// Covers reports whether the lease has not ended at now.
func (l *Lease) Covers(now Instant) bool {
	return int64(now.wall) < l.wall.Load() && int64(now.monotonic) < l.monotonic.Load()
}

// Sleep waits for d. If ctx is done first, it returns the context's cause.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Observed measures how long a value has been unchanged, by the local clock. Use it for a record that another node
// renews, such as a lease, whose timestamps are subject to clock skew. The zero value is ready to use.
type Observed[T comparable] struct {
	value T
	since time.Time
}

// Age records value as read at now, and returns how long it has been unchanged.
func (o *Observed[T]) Age(value T, now time.Time) time.Duration {
	if o.since.IsZero() || o.value != value {
		*o = Observed[T]{value, now}
	}
	return now.Sub(o.since)
}
