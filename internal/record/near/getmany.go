package near

import (
	"context"
	"fmt"

	"klatch/proto"
	"klatch/store"
)

// GetMany reads a snapshot of distinct keys from the store, and caches the records. It never serves from memory. Each
// entry is at the index of its key. For a missing record it holds Options.Missing, or is nil without that option.
// GetMany returns store.ErrConflict if a corrupt record was replaced during the call.
func (c *Cache[V]) GetMany(ctx context.Context, keys []proto.Key) ([]*Copy[V], error) {
	c.stats.misses.Add(uint64(len(keys)))
	fills := make([]*fill[V], len(keys))
	for i, key := range keys {
		fills[i] = c.beginFill(key)
	}
	defer func() {
		for i, key := range keys {
			c.finish(key, fills[i])
		}
	}()
	records, err := c.opts.Store.GetMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	entries := make([]*Copy[V], len(keys))
	for i, record := range records {
		began := fills[i].Began()
		switch {
		case record.CAS == store.Absent:
			if c.opts.Missing != nil {
				entries[i] = &Copy[V]{Value: c.opts.Missing(), CAS: store.Absent, began: began}
			}
		case record.Value == nil: // corrupt: load reports it
			if entries[i], err = c.load(ctx, keys[i], began); err == nil && entries[i].CAS != record.CAS {
				err = store.ErrConflict
			}
		default:
			entries[i] = &Copy[V]{CAS: record.CAS, began: began}
			entries[i].Value, err = c.opts.Decode(keys[i], record.Value)
		}
		if err != nil {
			return nil, fmt.Errorf("get %s: %w", keys[i], err)
		}
		fills[i].copy = entries[i]
	}
	return entries, nil
}
