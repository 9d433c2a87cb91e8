package tenant

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// shardConcurrency caps concurrent shard reads and writes.
const shardConcurrency = 16

// refresh reads the log and returns a state that includes every change committed before the call.
func (r *Registry[T]) refresh(ctx context.Context) (newest *state[T], err error) {
	read := r.removals.begin()
	requested := r.requested.Load()
	defer func() {
		if err == nil {
			r.removals.confirm(read)
			r.mu.Lock()
			defer r.mu.Unlock()
			r.refreshed.Store(max(r.refreshed.Load(), requested))
		}
	}()
	if resets := r.resets.Load(); resets != r.reloaded.Load() {
		if newest, err = r.reload(ctx); err == nil {
			r.reloaded.Store(resets)
		}
		return newest, err
	}
	before := r.current.Load()
	entry, err := r.read(ctx)
	if err != nil {
		return nil, err
	}
	record, known := recordOf(entry), before.record().Version
	// A lower version means that the store was restored.
	if before.log == nil && entry != nil || record.Compacted > known || record.Version < known {
		return r.reload(ctx)
	}
	return r.step(entry), nil
}

// read returns the log from the store, or nil if the store has none.
func (r *Registry[T]) read(ctx context.Context) (*record.Entry[*log], error) {
	entry, err := r.logs.Get(ctx, logKey, record.Want{Level: record.Latest})
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the log of tenants: %w", err)
	}
	return entry, nil
}

// step applies a newer log to the current state and returns the result. The log must contain every change since the
// current state. A log that is not newer is ignored.
func (r *Registry[T]) step(entry *record.Entry[*log]) *state[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, record := r.current.Load(), recordOf(entry)
	from := known.record().Version
	if record.Version <= from {
		return known
	}
	next := &state[T]{known.clone(), entry}
	for _, changed := range record.Recent {
		if changed.Version <= from {
			continue
		}
		r.retire(next.apply(changed, r.opts.Make))
	}
	r.current.Store(next)
	return next
}

// reload rebuilds the state from the log and all shards. Unchanged tenants keep their values.
func (r *Registry[T]) reload(ctx context.Context) (*state[T], error) {
	for {
		before := r.current.Load()
		first, err := r.read(ctx)
		if err != nil {
			return nil, err
		}
		shards, err := r.readShards(ctx)
		if err != nil {
			return nil, err
		}
		entry, err := r.read(ctx)
		if err != nil {
			return nil, err
		}
		record := recordOf(entry)
		if record.Compacted != recordOf(first).Compacted {
			continue // a concurrent compaction may have hidden some tenants; retry
		}
		fresh := newTable[T]()
		for _, shard := range shards {
			if shard == nil {
				continue
			}
			for _, known := range shard.Tenants {
				fresh.apply(known, r.opts.Make)
			}
		}
		for _, changed := range record.Recent {
			fresh.apply(changed, r.opts.Make)
		}
		ended := fresh.adopt(before.table)
		if next := (&state[T]{fresh, entry}); r.replace(before, next) {
			for _, site := range ended {
				r.retire(site)
			}
			return next, nil
		}
	}
}

// replace swaps in next if before is still the current state, and reports whether it did.
func (r *Registry[T]) replace(before, next *state[T]) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current.CompareAndSwap(before, next)
}

func (r *Registry[T]) shards() record.Uncached[*proto.TenantShard] {
	return record.Uncached[*proto.TenantShard]{Store: r.engine.Store, Decode: proto.DecodeTenantShard}
}

// readShards reads all shards. Missing shards are nil.
func (r *Registry[T]) readShards(ctx context.Context) ([]*proto.TenantShard, error) {
	shards := make([]*proto.TenantShard, proto.TenantShards)
	return shards, forEachShard(func(i int) error {
		entry, err := r.shards().Get(ctx, proto.TenantShardKey(proto.DefaultTenant, i), record.Want{})
		switch {
		case err == nil:
			shards[i] = entry.Value
		case !errors.Is(err, store.ErrNotFound):
			return fmt.Errorf("read shard %d of the tenants: %w", i, err)
		}
		return nil
	})
}

// forEachShard calls do for each shard, at most shardConcurrency at a time, and joins the errors.
func forEachShard(do func(i int) error) error {
	var working sync.WaitGroup
	failures := make([]error, proto.TenantShards)
	for worker := range shardConcurrency {
		working.Go(func() {
			for i := worker; i < proto.TenantShards; i += shardConcurrency {
				failures[i] = do(i)
				if failures[i] != nil {
					return
				}
			}
		})
	}
	working.Wait()
	return errors.Join(failures...)
}

// shardOf returns the shard index for a tenant name. The hash is part of the storage format and must not change.
func shardOf(name string) int {
	hash := fnv.New32a()
	_, _ = hash.Write([]byte(name)) // cannot fail
	return int(hash.Sum32() % proto.TenantShards)
}
