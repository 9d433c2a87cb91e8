package record

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"klatch/proto"
	"klatch/store"
)

// Sample returns the keys of up to n random cache entries. It visits every key, but neither blocks readers nor affects
// eviction.
func (e *Engine) Sample(n int) []proto.Key {
	_, entries := e.memory.size()
	sample := make([]proto.Key, 0, min(n, entries))
	seen := 0
	for p := range e.memory.partitions() {
		for key := range p.All() {
			seen++
			if len(sample) < n {
				sample = append(sample, key)
			} else if i := rand.IntN(seen); i < n {
				sample[i] = key
			}
		}
	}
	return sample
}

// Served returns the content version that a read at level Local would get from memory now, which is zero for a cached
// absence. It returns false if that read would go to the store. It does not count as a read.
func (e *Engine) Served(key proto.Key) (content proto.Version, ok bool) {
	if t, ok := e.table(key.Kind); ok {
		return t.served(key)
	}
	return 0, false
}

// Inspect is like [Table.Peek], but does not protect the entry from eviction, and ignores a replica before its first
// use.
func (t *Table[V]) Inspect(key proto.Key) (*Entry[V], bool) {
	found, ok := t.engine.memory.inspect(key)
	if !ok {
		return nil, false
	}
	entry, ok := found.entry.(*Entry[V])
	return entry, ok
}

func (t *Table[V]) served(key proto.Key) (content proto.Version, ok bool) {
	found, ok := t.engine.memory.inspect(key)
	if !ok {
		return 0, false
	}
	entry, ok := found.entry.(*Entry[V])
	if replica, unused := found.entry.(*Entry[*encoded]); unused {
		entry, ok = t.decodeReplica(replica)
	}
	if !ok || !t.usable(entry, Want{Level: Local}, t.engine.Now()) {
		return 0, false
	}
	_, content = entry.Value.Versions()
	return content, true
}

// Stored returns the content version in the store, bypassing the cache, or zero if there is no record. deleted reports
// that the absence makes every cache entry stale. That is not so for a kind with tombstones, whose records disappear
// only by garbage collection.
func (e *Engine) Stored(ctx context.Context, key proto.Key) (content proto.Version, deleted bool, err error) {
	if t, ok := e.table(key.Kind); ok {
		return t.stored(ctx, key)
	}
	return 0, false, fmt.Errorf("record kind %q is not registered", key.Kind)
}

func (t *Table[V]) stored(ctx context.Context, key proto.Key) (content proto.Version, deleted bool, err error) {
	stored, err := t.engine.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		return 0, !t.kind.Tombstones, nil
	}
	if err != nil {
		return 0, false, err
	}
	value, err := t.kind.Decode(key, stored.Value)
	if err != nil {
		return 0, false, err
	}
	_, content = value.Versions()
	return content, false, nil
}
