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
	id := documentID(key)
	result, err := execute(ctx, d.Store, func() (*gocb.GetResult, error) {
		return d.collection.Load().Get(id, &gocb.GetOptions{Timeout: d.opts.KVTimeout, WithExpiry: withExpiry})
	})
	if err != nil {
		if !errors.Is(err, errNotBegun) {
			err = readFailed(err)
		}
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
	id := documentID(key)
	value = slices.Clone(value)          // the operation may outlive the call
	life := expiry(opts.TTL, time.Now()) // use the real clock, as gocb does
	cas, err := d.write(ctx, opts.Durability, func(
		level gocb.DurabilityLevel, timeout time.Duration,
	) (*gocb.MutationResult, error) {
		collection := d.collection.Load()
		switch opts.CAS {
		case store.Any:
			return collection.Upsert(id, value, &gocb.UpsertOptions{
				Expiry: life, DurabilityLevel: level, Timeout: timeout,
			})
		case store.Absent:
			return collection.Insert(id, value, &gocb.InsertOptions{
				Expiry: life, DurabilityLevel: level, Timeout: timeout,
			})
		default:
			return collection.Replace(id, value, &gocb.ReplaceOptions{
				Expiry: life, Cas: gocb.Cas(opts.CAS), DurabilityLevel: level, Timeout: timeout,
			})
		}
	})
	return cas, driver.Wrap(err, "put", key)
}

// Delete implements intent.Base.
func (d documents) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	id := documentID(key)
	_, err := d.write(ctx, store.Durable, func(
		level gocb.DurabilityLevel, timeout time.Duration,
	) (*gocb.MutationResult, error) {
		return d.collection.Load().Remove(id, &gocb.RemoveOptions{
			Cas: gocb.Cas(cas), DurabilityLevel: level, Timeout: timeout,
		})
	})
	return driver.Wrap(err, "delete", key)
}

// mutation sends one write with the given durability level and timeout.
type mutation func(gocb.DurabilityLevel, time.Duration) (*gocb.MutationResult, error)

// write runs do at the appropriate durability level and returns the new CAS.
func (s *Store) write(ctx context.Context, durability store.Durability, do mutation) (store.CAS, error) {
	result, err := execute(ctx, s, func() (*gocb.MutationResult, error) {
		level := s.opts.Durability.forWrite(durability)
		if level == gocb.DurabilityLevelNone {
			return do(level, s.opts.KVTimeout)
		}
		return do(level, s.opts.DurableTimeout)
	})
	switch {
	case errors.Is(err, errNotBegun):
		return 0, err
	case err != nil:
		return 0, writeFailed(err)
	}
	if token := result.MutationToken(); token != nil {
		s.lineage.observe(token.PartitionID(), token.PartitionUUID(), token.SequenceNumber())
	}
	return store.CAS(result.Cas()), nil
}
