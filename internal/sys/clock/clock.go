// Package clock provides elapsed-time measurement, cancelable sleep and keyed deadlines. Elapsed time stays correct
// across process pauses, system suspend and clock adjustments.
package clock

import (
	"context"
	"time"
)

// Elapsed returns the time from since to now, as the greater of the monotonic and wall-clock differences. The monotonic
// clock stops during system suspend, and the wall clock may be set back.
func Elapsed(since, now time.Time) time.Duration {
	return max(now.Sub(since), time.Duration(now.UnixNano()-since.UnixNano()))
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
