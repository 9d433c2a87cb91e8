// Package bulk rewrites all records of a live store, to change their encryption key or to restore them.
package bulk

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

// Writers runs writes concurrently, and starts no more after the first failure.
type Writers struct {
	parent, ctx context.Context // ctx is also canceled by the first failure
	group       *errgroup.Group
}

// NewWriters returns Writers whose writes end when parent is done.
func NewWriters(parent context.Context) Writers {
	group, ctx := errgroup.WithContext(parent)
	group.SetLimit(maxWriters)
	return Writers{parent, ctx, group}
}

// Run starts a write. If an earlier write has failed, it returns that error.
func (w Writers) Run(write func(context.Context) error) error {
	if w.ctx.Err() == nil {
		w.group.Go(func() error { return write(w.ctx) })
	}
	return context.Cause(w.ctx)
}

// Wait waits for all writes, and returns the first error or the cause of the cancellation.
func (w Writers) Wait() error {
	if w.group.Wait() == nil && w.parent.Err() == nil {
		return nil
	}
	return context.Cause(w.ctx)
}

// Put writes a record with its expiry time. If it has already expired, Put deletes the stored record instead.
func Put(ctx context.Context, s store.Store, one Record, cas store.CAS) error {
	ttl := store.Forever
	if !one.Expires.IsZero() {
		ttl = time.Until(one.Expires)
		if ttl <= 0 {
			return Remove(ctx, s, one.Key, cas)
		}
	}
	_, err := s.Put(ctx, one.Key, one.Value, store.PutOptions{CAS: cas, TTL: ttl})
	return err
}

// Remove deletes a record if it exists.
func Remove(ctx context.Context, s store.Store, key proto.Key, cas store.CAS) error {
	if err := s.Delete(ctx, key, cas); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}

// Record is a stored record with its key.
type Record struct {
	Key     proto.Key
	Value   []byte
	Expires time.Time // zero means never
}
