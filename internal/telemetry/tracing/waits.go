package tracing

import (
	"context"
	"sync/atomic"
	"time"
)

// Cause is something that a request can wait for.
type Cause int

// The causes of a wait.
const (
	Lock Cause = iota
	Store
	Origin
	causes
)

// Waits is a context that adds up how long a request waits for each [Cause]. Unlike spans, it works for each request and allocates
// nothing. The requests of a connection use one Waits, one after the other. It is safe for concurrent use.
type Waits struct {
	context.Context
	request atomic.Uint64 // counts the calls of Reset
	sums    [causes]atomic.Int64
}

type waitsKey struct{}

// Value implements context.Context.
func (w *Waits) Value(key any) any {
	if key == (waitsKey{}) {
		return w
	}
	return w.Context.Value(key)
}

// Reset begins the next request. Waits that have begun earlier do not count for it.
func (w *Waits) Reset() {
	w.request.Add(1)
	for i := range w.sums {
		if w.sums[i].Load() != 0 { // a load is cheaper than a store, and most requests do not wait
			w.sums[i].Store(0)
		}
	}
}

// For returns how long the request has waited for a cause.
func (w *Waits) For(cause Cause) time.Duration { return time.Duration(w.sums[cause].Load()) }

// Wait is one wait of a request. The zero value measures nothing.
type Wait struct {
	waits   *Waits
	request uint64
	cause   Cause
	began   time.Time
}

// WaitFor begins a wait. The caller must end it. If ctx does not come from a [Waits], nothing is measured.
func WaitFor(ctx context.Context, cause Cause) Wait {
	waits, ok := ctx.Value(waitsKey{}).(*Waits)
	if !ok {
		return Wait{}
	}
	return Wait{waits, waits.request.Load(), cause, time.Now()}
}

// End adds the wait to its request.
func (w Wait) End() {
	if w.waits != nil && w.waits.request.Load() == w.request {
		w.waits.sums[w.cause].Add(int64(time.Since(w.began)))
	}
}
