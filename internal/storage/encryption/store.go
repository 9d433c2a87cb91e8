package encryption

import (
	"context"
	"errors"
	"slices"

	"klatch/proto"
	"klatch/store"
)

// Store wraps a store with encryption at rest. It is safe for concurrent use.
type Store struct {
	store.Store
	Keys func() Keys // the keys may change while the store is in use
}

var _ store.Lister = Store{}

// Get implements store.Store. A record with an unknown key is reported as unavailable rather than corrupt, so that no
// caller overwrites it.
func (s Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, err := s.Store.Get(ctx, key)
	if err != nil {
		return record, err
	}
	value, err := s.Keys().Decrypt(key, record.Value)
	switch {
	case err == nil:
		record.Value = value
	case errors.Is(err, ErrNoKey):
		return store.Record{}, Refusal(err)
	}
	return record, err
}

// GetMany implements store.Store.
func (s Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	records, err := s.Store.GetMany(ctx, keys)
	for i, record := range records {
		if record.Value == nil {
			continue
		}
		value, err := s.Keys().Decrypt(keys[i], record.Value)
		switch {
		case errors.Is(err, ErrNoKey):
			return nil, Refusal(err)
		case err == nil && value == nil:
			value = []byte{} // nil would mean corrupt
		}
		records[i].Value = value
	}
	return records, err
}

// Refusal converts an [ErrNoKey] to an error that is safe to show to clients.
func Refusal(err error) *store.RefusedError {
	return &store.RefusedError{
		Reason: "this node lacks a key of the store: give all nodes the same store.key-file", Cause: err,
	}
}

// Put implements store.Store.
func (s Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return s.Store.Put(ctx, key, s.Keys().Encrypt(key, value), opts)
}

// Transact implements store.Store.
func (s Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	changes = slices.Clone(changes)
	for i, c := range changes {
		if c.Verb == store.Put {
			changes[i].Value = s.Keys().Encrypt(c.Key, c.Value)
		}
	}
	return s.Store.Transact(ctx, changes)
}

// List implements store.Lister.
func (s Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	return store.ListRange(ctx, s.Store, r, func(key proto.Key, record store.Record) error {
		value, err := s.Keys().Decrypt(key, record.Value)
		if errors.Is(err, ErrNoKey) && len(record.Value) > 0 { // corrupt records are listed without a value
			return Refusal(err)
		}
		return visit(key, store.Record{Value: value, CAS: record.CAS})
	})
}

// Count implements store.Counter.
func (s Store) Count(ctx context.Context, prefix proto.Key) (int, error) {
	return store.Count(ctx, s.Store, prefix)
}

// Barrier implements store.Confirmer.
func (s Store) Barrier() store.Barrier { return store.NewBarrier(s.Store) }
