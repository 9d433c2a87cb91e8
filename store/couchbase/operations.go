package couchbase

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/couchbase/gocb/v2"

	"klatch/proto"
	"klatch/store"
	"klatch/store/intent"
	"klatch/store/internal/driver"
)

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, err := s.records.Get(ctx, key)
	if isReadFromReplicas(key) && errors.Is(err, store.ErrPartial) {
		return s.getFromReplicas(ctx, key, err)
	}
	return record, err
}

// GetMany implements store.Store.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	return s.records.GetMany(ctx, keys)
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	cas, err := s.records.Put(ctx, key, value, opts)
	if isReadFromReplicas(key) && err == nil {
		return s.putAgain(ctx, key, value, cas, opts.TTL)
	}
	return cas, err
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	return s.records.Delete(ctx, key, cas)
}

// Transact implements store.Store.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	return s.records.Transact(ctx, changes)
}

// documents provides single-document operations on the collection. [intent.Store] builds transactions on top of them.
type documents struct{ *Store }

var _ intent.Base = documents{}

// Get implements intent.Base.
func (d documents) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, _, err := d.read(ctx, key, false)
	return record, err
}

// GetExpiry implements intent.Base.
func (d documents) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	return d.read(ctx, key, true)
}

func (d documents) read(
	ctx context.Context, key proto.Key, withExpiry bool,
) (record store.Record, expires time.Time, err error) {
	id := key.Wire()
	get := func(collection *gocb.Collection) (*gocb.GetResult, error) {
		return collection.Get(id, &gocb.GetOptions{WithExpiry: withExpiry})
	}
	result, err := execute(ctx, d.Store, operation[*gocb.GetResult]{id: id, send: get, failed: readFailed})
	if err != nil {
		return record, expires, fmt.Errorf("get %s: %w", key, err)
	}
	if err := result.Content(&record.Value); err != nil {
		return store.Record{}, expires, fmt.Errorf("get %s: %w: not a klatch document: %w",
			key, store.ErrUnavailable, err)
	}
	record.CAS = store.CAS(result.Cas())
	if withExpiry {
		expires = result.ExpiryTime()
	}
	return record, expires, nil
}

// Put implements intent.Base.
func (d documents) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	id := key.Wire()
	value = slices.Clone(value)          // the operation may outlive the call
	life := expiry(opts.TTL, time.Now()) // use the real clock, as gocb does
	level := d.opts.Durability.forWrite(opts.Durability)
	cas, err := d.write(ctx, id, level, func(collection *gocb.Collection) (*gocb.MutationResult, error) {
		switch opts.CAS {
		case store.Any:
			return collection.Upsert(id, value, &gocb.UpsertOptions{Expiry: life, DurabilityLevel: level})
		case store.Absent:
			return collection.Insert(id, value, &gocb.InsertOptions{Expiry: life, DurabilityLevel: level})
		default:
			return collection.Replace(id, value, &gocb.ReplaceOptions{
				Expiry: life, Cas: gocb.Cas(opts.CAS), DurabilityLevel: level,
			})
		}
	})
	return cas, driver.Wrap(err, "put", key)
}

// Delete implements intent.Base.
func (d documents) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	id := key.Wire()
	level := d.opts.Durability.forWrite(store.Durable)
	_, err := d.write(ctx, id, level, func(collection *gocb.Collection) (*gocb.MutationResult, error) {
		return collection.Remove(id, &gocb.RemoveOptions{Cas: gocb.Cas(cas), DurabilityLevel: level})
	})
	return driver.Wrap(err, "delete", key)
}

// Discard implements intent.Base. It bypasses the lineage, because the loss of this write is no rollback.
func (d documents) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	id := key.Wire()
	remove := func(collection *gocb.Collection) (*gocb.MutationResult, error) {
		return collection.Remove(id, &gocb.RemoveOptions{Cas: gocb.Cas(cas)})
	}
	_, err := execute(ctx, d.Store, operation[*gocb.MutationResult]{id: id, send: remove, failed: writeFailed})
	return driver.Wrap(err, "delete", key)
}

// write sends a mutation that has the given durability level, and returns the document's new CAS.
func (s *Store) write(
	ctx context.Context, id string, level gocb.DurabilityLevel,
	send func(*gocb.Collection) (*gocb.MutationResult, error),
) (store.CAS, error) {
	result, err := execute(ctx, s, operation[*gocb.MutationResult]{
		id: id, durable: level != gocb.DurabilityLevelNone, send: send, failed: writeFailed,
	})
	if err != nil {
		return 0, err
	}
	if token := result.MutationToken(); token != nil {
		s.lineage.observe(token.PartitionID(), token.PartitionUUID(), token.SequenceNumber())
	}
	return store.CAS(result.Cas()), nil
}
