package record

import (
	"context"
	"errors"

	"klatch/internal/record/corruption"
	"klatch/proto"
	"klatch/store"
)

// Uncached reads and writes records that no node keeps in memory.
type Uncached[V any] struct {
	Store  store.Store
	Decode func([]byte) (V, error)
	// Corrupt returns a substitute for a corrupt record, which the next write replaces. If it is nil, Get returns the
	// error.
	Corrupt func() V
}

// Get reads the record from the store and ignores the level. It returns the errors of store.Get and Decode.
func (u Uncached[V]) Get(ctx context.Context, key proto.Key, _ Want) (*Entry[V], error) {
	record, err := u.Store.Get(ctx, key)
	var value V
	if err == nil {
		value, err = u.Decode(record.Value)
	}
	if u.Corrupt != nil && (errors.Is(err, store.ErrCorrupt) || errors.Is(err, proto.ErrCorrupt)) {
		corruption.Report(u.Store, key, record.Value, err)
		value = u.Corrupt()
		err = nil
	}
	if err != nil {
		return nil, err
	}
	return &Entry[V]{Value: value, CAS: record.CAS}, nil
}

// Put writes the record to the store.
func (u Uncached[V]) Put(ctx context.Context, w Write[V]) (*Entry[V], error) {
	cas, err := u.Store.Put(ctx, w.Key, w.Encoded, w.options())
	if err != nil {
		return nil, err
	}
	return &Entry[V]{Value: w.Value, CAS: cas}, nil
}

func (u Uncached[V]) publish(...proto.Notification) {}

func (u Uncached[V]) propagate([]proto.Notification) {}

func (u Uncached[V]) pending() *pendingWrites { return nil }

func (u Uncached[V]) durability() store.Barrier { return store.NewBarrier(u.Store) }
