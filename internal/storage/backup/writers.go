package backup

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/proto"
	"klatch/store"
)

// maxWriters is the write concurrency. Stores have much higher throughput with concurrent writes.
const maxWriters = 512

// writers runs writes concurrently, and starts no more after the first failure.
type writers struct {
	parent, ctx context.Context // ctx is also canceled by the first failure
	group       *errgroup.Group
}

func newWriters(parent context.Context) writers {
	group, ctx := errgroup.WithContext(parent)
	group.SetLimit(maxWriters)
	return writers{parent, ctx, group}
}

// run starts a write. If an earlier write has failed, it returns that error.
func (w writers) run(write func(context.Context) error) error {
	if w.ctx.Err() == nil {
		w.group.Go(func() error { return write(w.ctx) })
	}
	return context.Cause(w.ctx)
}

// wait waits for all writes, and returns the first error or the cause of the cancellation.
func (w writers) wait() error {
	if w.group.Wait() == nil && w.parent.Err() == nil {
		return nil
	}
	return context.Cause(w.ctx)
}

// put writes a record with its expiry time. If it has already expired, put deletes the stored record instead.
func put(ctx context.Context, s store.Store, one record, cas store.CAS) error {
	ttl := store.Forever
	if !one.expires.IsZero() {
		ttl = time.Until(one.expires)
		if ttl <= 0 {
			return remove(ctx, s, one.key, cas)
		}
	}
	_, err := s.Put(ctx, one.key, one.value, store.PutOptions{CAS: cas, TTL: ttl})
	return err
}

// remove deletes a record if it exists.
func remove(ctx context.Context, s store.Store, key proto.Key, cas store.CAS) error {
	if err := s.Delete(ctx, key, cas); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}
