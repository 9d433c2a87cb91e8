// Package prefetch reads the records of a periodic check in one round trip.
package prefetch

import (
	"context"
	"fmt"
	"sync"

	"klatch/proto"
	"klatch/store"
)

// Read reads keys, and returns a view of s in which the first Get of each returns that result. All other calls go to s,
// so a write that conflicts is retried with the current record. The view is safe for concurrent use.
//
// Read returns s itself if it is a file, which has no round trips, or sharded: one shard would then fail all keys.
func Read(ctx context.Context, s store.Store, keys ...proto.Key) (store.Store, error) {
	switch s.(type) {
	case store.FileConn, store.Sharded:
		return s, nil
	}
	v := &view{Store: s, barrier: store.NewBarrier(s)}
	records, err := s.GetMany(store.WithoutSnapshot(ctx), keys)
	if err != nil {
		return nil, err
	}
	for i, record := range records {
		if record.Value != nil || record.CAS == store.Absent { // only Get describes a corrupt record
			v.unread.Store(keys[i], record)
		}
	}
	return v, nil
}

type view struct {
	store.Store
	barrier store.Barrier
	unread  sync.Map // proto.Key → store.Record
}

// Get implements store.Store.
func (v *view) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	found, ok := v.unread.LoadAndDelete(key)
	if !ok {
		return v.Store.Get(ctx, key)
	}
	record := found.(store.Record)
	if record.CAS == store.Absent {
		return store.Record{}, fmt.Errorf("get %s: %w", key, store.ErrNotFound)
	}
	return record, nil
}

// Barrier implements store.Confirmer. It also covers the prefetched records.
func (v *view) Barrier() store.Barrier { return v.barrier }
