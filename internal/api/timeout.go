package api

import (
	"context"
	"sync"
	"time"
)

// timeoutContext behaves like the result of [context.WithDeadline], but creates that only when someone asks whether it
// is done. A cached read never asks, which saves it a twentieth of its CPU time.
type timeoutContext struct {
	client   context.Context // the parent: the request's original context
	deadline time.Time

	mu       sync.Mutex         // guards the fields below
	started  context.Context    // nil until Done or Err is called
	stop     context.CancelFunc // of started
	canceled bool
}

// clientKey is the context key for timeoutContext.client, which [Call.SetTimeout] needs in order to extend a deadline.
type clientKey struct{}

// Deadline implements context.Context.
func (c *timeoutContext) Deadline() (time.Time, bool) {
	if inherited, ok := c.client.Deadline(); ok && inherited.Before(c.deadline) {
		return inherited, true
	}
	return c.deadline, true
}

// Done implements context.Context.
func (c *timeoutContext) Done() <-chan struct{} { return c.start().Done() }

// Err implements context.Context.
func (c *timeoutContext) Err() error { return c.start().Err() }

// Value implements context.Context.
func (c *timeoutContext) Value(key any) any {
	if key == (clientKey{}) {
		return c.client
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started != nil {
		return c.started.Value(key) // lets package context find the cause, and attach children without a goroutine
	}
	return c.client.Value(key)
}

func (c *timeoutContext) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started == nil {
		c.started, c.stop = context.WithDeadline(c.client, c.deadline)
		if c.canceled {
			c.stop()
		}
	}
	return c.started
}

// cancel is the context's [context.CancelFunc].
func (c *timeoutContext) cancel() {
	c.mu.Lock()
	c.canceled = true
	stop := c.stop
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}
