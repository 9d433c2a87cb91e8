// Package task runs goroutines. Their owner can wait until all of them have ended.
package task

import (
	"context"
	"sync"
	"time"
)

// Group is a set of goroutines with one owner. The zero value is ready to use.
type Group struct {
	mu      sync.Mutex // guards closed, and keeps Go from starting a goroutine after Close
	closed  bool
	running sync.WaitGroup
}

// Go runs f in a new goroutine. After Close it does nothing and reports false.
func (g *Group) Go(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.running.Go(f)
	return true
}

// Try runs do in a new goroutine, with a context that ends after within. The capacity of places limits how many such goroutines
// run at the same time. Try returns false if the limit is reached, or after Close.
func (g *Group) Try(places chan struct{}, within time.Duration, do func(context.Context)) bool {
	select {
	case places <- struct{}{}:
	default:
		return false
	}
	started := g.Go(func() {
		defer func() { <-places }()
		ctx, cancel := context.WithTimeout(context.Background(), within)
		defer cancel()
		do(ctx)
	})
	if !started {
		<-places
	}
	return started
}

// Close waits until all goroutines have ended. Go and Try start no new ones after this call.
func (g *Group) Close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.running.Wait()
}
