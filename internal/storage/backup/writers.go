package backup

import (
	"context"
	"errors"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

// maxWriters is the write concurrency. Stores have much higher throughput with concurrent writes.
const maxWriters = 512

// writers runs writes concurrently, and starts no more after the first failure.
type writers struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	free    chan struct{}
	running sync.WaitGroup
}

func newWriters(ctx context.Context) *writers {
	w := &writers{free: make(chan struct{}, maxWriters)}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	return w
}

// run starts a write. If an earlier write has failed, it returns that error.
func (w *writers) run(write func(context.Context) error) error {
	select {
	case w.free <- struct{}{}:
	case <-w.ctx.Done():
		return context.Cause(w.ctx)
	}
	w.running.Go(func() {
		defer func() { <-w.free }()
		if err := write(w.ctx); err != nil {
			w.cancel(err)
		}
	})
	return nil
}

// wait waits for all writes, and returns the first error.
func (w *writers) wait() error {
	w.running.Wait()
	defer w.cancel(nil)
	return context.Cause(w.ctx)
}

// put writes a record with its expiry time. If it has already expired, put deletes the stored record instead.
func put(ctx context.Context, s store.Store, one record, cas store.CAS) error {
	ttl := store.Forever
	if !one.expires.IsZero() {
		if ttl = time.Until(one.expires); ttl <= 0 {
			return remove(ctx, s, one.key, cas)
		}
	}
	_, err := s.Put(ctx, one.key, one.value, store.PutOptions{CAS: cas, TTL: ttl, Durable: true})
	return err
}

// remove deletes a record if it exists.
func remove(ctx context.Context, s store.Store, key proto.Key, cas store.CAS) error {
	if err := s.Delete(ctx, key, cas); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}
