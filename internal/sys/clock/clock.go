// Package clock measures elapsed time, sleeps, and runs functions at deadlines. The elapsed time is also correct if the
// process was frozen, the machine slept or the clock was set.
package clock

import (
	"context"
	"time"
)

// Elapsed returns the time from since to now. It measures with the monotonic clock and with the wall clock, and returns the
// longer time. The monotonic clock stops while the machine sleeps. The wall clock may be set back.
func Elapsed(since, now time.Time) time.Duration {
	return max(now.Sub(since), time.Duration(now.UnixNano()-since.UnixNano()))
}

// Sleep waits for d or until ctx ends. It returns nil after d, and the cause of ctx if ctx ended first.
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

// Observed measures how long a value has stayed the same, by the clock of this node. Use it for a record that another node
// renews, such as a lease. The time stamps in such a record come from another clock, which may differ. The zero value is ready to
// use.
type Observed[T comparable] struct {
	value T
	since time.Time
}

// Age takes the value that was read at the time now, and returns how long the value has stayed the same.
func (o *Observed[T]) Age(value T, now time.Time) time.Duration {
	if o.since.IsZero() || o.value != value {
		*o = Observed[T]{value, now}
	}
	return now.Sub(o.since)
}
