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
	Upstream // a server to which a module forwards the request
	causes
)

// Waits is a context that accumulates a request's wait time per [Cause]. Unlike spans, it covers every request and does
// not allocate. Successive requests on a connection reuse one Waits. It is safe for concurrent use.
type Waits struct {
	context.Context
	request atomic.Uint64 // incremented by Reset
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

// Reset starts the next request. Waits that began earlier do not count toward it.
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

// WaitFor starts timing a wait, which the caller must end. It does nothing unless ctx derives from a [Waits].
func WaitFor(ctx context.Context, cause Cause) Wait {
	waits, ok := ctx.Value(waitsKey{}).(*Waits)
	if !ok {
		return Wait{}
	}
	return Wait{waits, waits.request.Load(), cause, time.Now()}
}

// WithoutWaits returns a context for work that overlaps a wait of its request, and so must not be added to it.
func WithoutWaits(ctx context.Context) context.Context {
	return context.WithValue(ctx, waitsKey{}, nil)
}

// End adds the wait to its request.
func (w Wait) End() {
	if w.waits != nil && w.waits.request.Load() == w.request {
		w.waits.sums[w.cause].Add(int64(time.Since(w.began)))
	}
}
