package record

import (
	"context"
	"fmt"

	"klatch/proto"
	"klatch/store"
)

// GetMany reads a snapshot of distinct keys from the store, and caches the records. It never serves from memory. Each
// entry is at the index of its key. For a missing record it holds Kind.Missing, or is nil without that option.
// GetMany returns store.ErrConflict if a corrupt record was replaced during the call.
func (t *Table[V]) GetMany(ctx context.Context, keys []proto.Key) ([]*Entry[V], error) {
	t.engine.stats.misses.Add(uint64(len(keys)))
	fills, finish := t.beginFills(keys)
	defer finish()
	records, err := t.engine.Store.GetMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	entries := make([]*Entry[V], len(keys))
	for i, record := range records {
		began := fills[i].Began()
		switch {
		case record.CAS == store.Absent:
			if t.kind.Missing != nil {
				entries[i] = &Entry[V]{Value: t.kind.Missing(), CAS: store.Absent, began: began}
			}
		case record.Value == nil: // corrupt: load reports it
			if entries[i], err = t.load(ctx, keys[i], began); err == nil && entries[i].CAS != record.CAS {
				err = store.ErrConflict
			}
		default:
			entries[i] = &Entry[V]{CAS: record.CAS, began: began}
			entries[i].Value, err = t.Decode(keys[i], record.Value)
		}
		if err != nil {
			return nil, fmt.Errorf("get %s: %w", keys[i], err)
		}
		fills[i].entry = entries[i]
	}
	return entries, nil
}

// beginFills opens a fill for each key. The caller must call finish.
func (t *Table[V]) beginFills(keys []proto.Key) (fills []*fill[V], finish func()) {
	opened := make([]*fill[V], len(keys))
	for i, key := range keys {
		opened[i] = t.beginFill(key)
	}
	return opened, func() {
		for i, key := range keys {
			t.finish(key, opened[i])
		}
	}
}
