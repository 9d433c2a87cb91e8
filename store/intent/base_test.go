package intent_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
)

// base is an in-memory intent.Base that can be closed.
type base struct {
	shards fake.Shards
	closed atomic.Bool
}

func newBase() *base { return &base{} }

// left returns the number of unexpired records.
func (b *base) left() int { return len(b.shards.Keys()) }

func (b *base) usable(ctx context.Context) error {
	if b.closed.Load() {
		return store.ErrUnavailable
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
	}
	return nil
}

func (b *base) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, _, err := b.GetExpiry(ctx, key)
	return record, err
}

func (b *base) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	if err := b.usable(ctx); err != nil {
		return store.Record{}, time.Time{}, err
	}
	return b.shards.GetExpiry(ctx, key)
}

func (b *base) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := b.usable(ctx); err != nil {
		return 0, err
	}
	if len(value) > 20<<20 {
		return 0, store.ErrTooLarge
	}
	return b.shards.Put(ctx, key, value, opts)
}

func (b *base) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := b.usable(ctx); err != nil {
		return err
	}
	return b.shards.Delete(ctx, key, cas)
}

func (b *base) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	return b.Delete(ctx, key, cas)
}

// fate is the fault injected into one operation.
type fate uint8

const (
	fine     fate = iota
	dead          // the node crashed before the operation
	lost          // applied, but the response is lost
	dropped       // not applied, and the outcome is reported as ambiguous
	late          // applied after the caller has timed out
	refusing      // rejected by the store
)

// link is one node's fault-injecting connection to the store.
type link struct {
	*base
	next    func() fate
	waiting sync.WaitGroup // late operations
}

func (l *link) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	if l.next() != fine {
		return store.Record{}, time.Time{}, store.ErrUnavailable
	}
	return l.base.GetExpiry(ctx, key)
}

func (l *link) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, _, err := l.GetExpiry(ctx, key)
	return record, err
}

func (l *link) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return l.write(func() (store.CAS, error) { return l.base.Put(context.WithoutCancel(ctx), key, value, opts) })
}

func (l *link) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	_, err := l.write(func() (store.CAS, error) { return 0, l.base.Delete(context.WithoutCancel(ctx), key, cas) })
	return err
}

func (l *link) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	return l.Delete(ctx, key, cas)
}

func (l *link) write(do func() (store.CAS, error)) (store.CAS, error) {
	switch l.next() {
	case dead, refusing:
		return 0, store.ErrUnavailable
	case lost:
		_, _ = do()
		return 0, store.ErrAmbiguous
	case dropped:
		return 0, store.ErrAmbiguous
	case late:
		l.waiting.Go(func() {
			time.Sleep(30 * time.Millisecond)
			_, _ = do()
		})
		return 0, store.ErrAmbiguous
	}
	return do()
}

// opened adds the Close method that storetest expects.
type opened struct {
	*intent.Store
	base *base
}

func (o opened) Close() error {
	o.Store.Close()
	o.base.closed.Store(true)
	return nil
}

func open(t *testing.T) opened {
	b := newBase()
	o := opened{intent.New(b, nil), b}
	t.Cleanup(func() { _ = o.Close() })
	return o
}
