package keyspace

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/storage/scanner"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// slowLister takes one second for each record that it lists.
type slowLister struct{ store.Store }

func (s slowLister) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	return store.ListRange(ctx, s.Store, r, func(key proto.Key, r store.Record) error {
		time.Sleep(time.Second)
		return visit(key, r)
	})
}

// countingLister counts the scans of a store.
type countingLister struct {
	store.Store
	scans atomic.Int64
}

func (s *countingLister) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	s.scans.Add(1)
	return store.ListRange(ctx, s.Store, r, visit)
}

func TestFlushesShareOneSweep(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		const keys = 100
		for i := range keys {
			n.set(0, fmt.Sprint(i), text("1"))
		}
		inner := n.store.Store
		counted := &countingLister{Store: slowLister{inner}}
		n.store.Store = counted
		defer func() { n.store.Store = inner }()
		for i := range 20 {
			n.set(0, fmt.Sprint("later", i), text("1"))
			if err := n.all[0].Flush(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		if n.store.Succeeded(fake.Delete) == 0 {
			t.Error("the sweep has deleted nothing, want it to delete while it lists")
		}
		time.Sleep(scanner.Timeout)
		scans, deleted := counted.scans.Load(), n.store.Succeeded(fake.Delete)
		if scans != 2 || deleted != keys+20 || !n.all[0].sweeps.idle() {
			t.Errorf("%d scans deleted %d records, want 2 finished scans and %d records", scans, deleted, keys+20)
		}
	})
}
