// Package singleflight lets concurrent callers share one call per key.
//
// It differs from golang.org/x/sync/singleflight in two ways. A caller joins a call only if the call began late
// enough, so a read that started before an invalidation is not shared with callers that arrive after it. And the
// leader runs the call itself, so it can pick the goroutine, combine several keys in one request, or publish a result
// while the call can still be joined.
//
//	type read struct {
//		singleflight.Call
//		value []byte
//	}
//
//	r, leader := reads.Join(key, singleflight.Cutoff{After: invalidated}, func() *read {
//		return &read{Call: singleflight.Begin(now)}
//	})
//	if leader {
//		tasks.Go(func() {
//			var err error
//			r.value, err = load(key)
//			reads.Remove(key, r)
//			r.Finish(err)
//		})
//	}
//	if err := r.Wait(ctx); err != nil {
//		return nil, err
//	}
//	return r.value, r.Err()
package singleflight

import (
	"context"
	"sync"
	"time"

	"klatch/internal/clock"
)

// Call is an operation that several goroutines can wait for. Embed it in the struct that holds the result.
type Call struct {
	began time.Time
	done  chan struct{}
	err   error
}

// Begin returns an unfinished call that began at the given time.
func Begin(now time.Time) Call { return Call{began: now, done: make(chan struct{})} }

// Began returns the time that was passed to [Begin].
func (c *Call) Began() time.Time { return c.began }

// Finish wakes all waiters. The leader calls it once, after it has set the result.
func (c *Call) Finish(err error) {
	c.err = err
	close(c.done)
}

// Done returns a channel that Finish closes.
func (c *Call) Done() <-chan struct{} { return c.done }

// Wait returns nil when the call has finished, even if it failed, or the cause of ctx if ctx ends first.
func (c *Call) Wait(ctx context.Context) error {
	select {
	case <-c.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Err returns the error of the call. It must not be called before the call has finished.
func (c *Call) Err() error { return c.err }

// Cutoff says which calls are recent enough to join. The zero value accepts all.
type Cutoff struct {
	// After, if set, rejects calls that began at or before this time.
	After time.Time
	// MaxAge, if positive, rejects calls that began more than MaxAge before Now.
	MaxAge time.Duration
	Now    time.Time
}

func (c Cutoff) accepts(began time.Time) bool {
	return (c.After.IsZero() || began.After(c.After)) && (c.MaxAge <= 0 || clock.Elapsed(began, c.Now) <= c.MaxAge)
}

// Flight is a pointer to a struct that embeds [Call].
type Flight interface {
	comparable
	Began() time.Time
}

// Group holds the call that can be joined for each key. It is safe for concurrent use. The zero value is ready to use.
type Group[K comparable, F Flight] struct {
	mu      sync.Mutex
	flights map[K]F
}

// Join returns the call in flight for key, if cutoff accepts it. Otherwise Join registers the call that begin returns
// and makes the caller its leader, which must run it and call Remove and Finish. A call that is replaced this way
// continues for those that have already joined it. begin runs with the group locked.
func (g *Group[K, F]) Join(key K, cutoff Cutoff, begin func() F) (f F, leader bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if f, ok := g.flights[key]; ok && cutoff.accepts(f.Began()) {
		return f, false
	}
	if g.flights == nil {
		g.flights = map[K]F{}
	}
	f = begin()
	g.flights[key] = f
	return f, true
}

// Get returns the call in flight for key, or nil.
func (g *Group[K, F]) Get(key K) F {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.flights[key]
}

// Remove stops callers from joining f. It does nothing if f has been removed or replaced.
func (g *Group[K, F]) Remove(key K, f F) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.flights[key] == f {
		delete(g.flights, key)
	}
}

// Forget stops callers from joining whichever call is in flight for key.
func (g *Group[K, F]) Forget(key K) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.flights, key)
}
