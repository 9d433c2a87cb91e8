package record

import (
	"klatch/proto"
	"klatch/store"
)

// Store implements pager.Table.
func (t *Table[V]) Store() store.Store { return t.engine.Store }

// DecodeLive implements pager.Table. [Kind.Weigh] identifies the tombstones.
func (t *Table[V]) DecodeLive(key proto.Key, data []byte) (V, bool) {
	value, err := t.tryDecode(key, data)
	return value, err == nil && t.live(value)
}

// Cached returns the keys of all cache entries, without affecting eviction. Tests use it with [Engine.Served] to
// compare the cache with the store.
func (e *Engine) Cached() []proto.Key {
	var keys []proto.Key
	for _, p := range e.memory.partitions() {
		for key := range p.All() {
			keys = append(keys, key)
		}
	}
	return keys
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
