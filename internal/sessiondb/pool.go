package sessiondb

import (
	"context"
	"time"

	"klatch/internal/concurrency/task"
)

// poolSize is reached only when the store is very slow.
const poolSize = 1024

// pool runs a bounded number of background tasks. Each kind of work has its own, so that none can starve another.
type pool struct {
	task.Group
	slots chan struct{}
}

func newPool() *pool { return &pool{slots: make(chan struct{}, poolSize)} }

// try runs do in the background, with a timeout. It returns false if the pool is full or closed.
func (p *pool) try(timeout time.Duration, do func(context.Context)) bool {
	return p.Try(p.slots, timeout, do)
}
