package table

import (
	"context"
	"time"

	"klatch/internal/concurrency/task"
)

// poolSize is reached only when the store is very slow.
const poolSize = 1024

// Pool runs a bounded number of background tasks. Each kind of work has its own, so that none can starve another.
type Pool struct {
	task.Group
	slots chan struct{}
}

// NewPool returns a Pool, which the caller must close.
func NewPool() *Pool { return &Pool{slots: make(chan struct{}, poolSize)} }

// Try runs do in the background, with a timeout. It returns false if the pool is full or closed.
func (p *Pool) Try(timeout time.Duration, do func(context.Context)) bool {
	return p.Group.Try(p.slots, timeout, do)
}
