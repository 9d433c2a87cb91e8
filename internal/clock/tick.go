package clock

import (
	"context"
	"time"
)

// UntilTick returns the time until the next tick of interval, which is positive and at most interval. Ticks are the
// multiples of interval in Unix time.
//
// Waking an idle process costs far more than a typical periodic check. Tasks that wait for ticks run together, and so
// share one wake-up.
//
// The wall clock is read only when the process starts, so setting it later neither skips nor repeats a tick.
func UntilTick(interval time.Duration) time.Duration {
	now := time.Duration(origin.UnixNano()) + time.Since(origin)
	return interval - now%interval
}

// AwaitTick is like [Sleep], but waits for the next tick of interval; see [UntilTick]. That may be at once, and at the
// same moment on all nodes, so it is no way to back off.
func AwaitTick(ctx context.Context, interval time.Duration) error {
	return Sleep(ctx, UntilTick(interval))
}
