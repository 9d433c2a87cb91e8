package casput

import (
	"context"
	"errors"

	"klatch/internal/record/damage"
	"klatch/internal/record/near"
	"klatch/proto"
	"klatch/store"
)

// Uncached reads and writes records that no node keeps in memory.
type Uncached[V any] struct {
	Store  store.Store
	Decode func([]byte) (V, error)
	// Damaged returns the value to use in place of a damaged record. The next write replaces the record. If Damaged is nil, Get fails.
	Damaged func() V
}

// Get reads the record from the store and ignores the level. It returns the errors of store.Get and Decode.
func (u Uncached[V]) Get(ctx context.Context, key proto.Key, _ near.Want) (*near.Copy[V], error) {
	record, err := u.Store.Get(ctx, key)
	var value V
	if err == nil {
		value, err = u.Decode(record.Value)
	}
	if u.Damaged != nil && (errors.Is(err, store.ErrDamaged) || errors.Is(err, proto.ErrCorrupt)) {
		damage.Report(u.Store, key, record.Value, err)
		value, err = u.Damaged(), nil
	}
	if err != nil {
		return nil, err
	}
	return &near.Copy[V]{Value: value, CAS: record.CAS}, nil
}

// Put writes the record to the store. It publishes no news.
func (u Uncached[V]) Put(ctx context.Context, key proto.Key, value V, encoded []byte, opts store.PutOptions, _ ...proto.Notification) (*near.Copy[V], error) {
	cas, err := u.Store.Put(ctx, key, encoded, opts)
	if err != nil {
		return nil, err
	}
	return &near.Copy[V]{Value: value, CAS: cas}, nil
}

// Tell does nothing, because no node has copies.
func (u Uncached[V]) Tell(...proto.Notification) {}

// Pending returns nil, because uncached records do not list their writes.
func (u Uncached[V]) Pending() *near.Pending { return nil }

// Barrier returns the durability barrier of the store.
func (u Uncached[V]) Barrier() store.Barrier { return store.NewBarrier(u.Store) }
