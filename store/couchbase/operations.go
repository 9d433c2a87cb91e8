package couchbase

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"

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
	doc, err := d.read(ctx, key, collection.get)
	return doc.Record, err
}

// GetExpiry implements intent.Base.
func (d documents) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	doc, err := d.read(ctx, key, collection.getWithExpiry)
	return doc.Record, doc.expires, err
}

func (d documents) read(
	ctx context.Context, key proto.Key, get func(collection, string) (document, error),
) (document, error) {
	id := key.Wire()
	doc, err := execute(ctx, d.Store, operation[document]{
		id: id, failed: readFailed, send: func(c collection) (document, error) { return get(c, id) },
	})
	if err != nil {
		return document{}, fmt.Errorf("get %s: %w", key, err)
	}
	if format, _ := gocbcore.DecodeCommonFlags(doc.flags); format != gocbcore.BinaryType {
		return document{}, fmt.Errorf("get %s: %w: not a klatch document", key, store.ErrUnavailable)
	}
	return doc, nil
}

// Put implements intent.Base.
func (d documents) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	id := key.Wire()
	value = slices.Clone(value) // the operation may outlive the call
	level := d.opts.Durability.forWrite(opts.Durability)
	result, err := execute(ctx, d.Store, operation[*gocbcore.StoreResult]{
		id: id, durable: level != notDurable, failed: writeFailed,
		send: func(c collection) (*gocbcore.StoreResult, error) { return c.put(id, value, opts.CAS, opts.TTL, level) },
	})
	if err != nil {
		return 0, driver.Wrap(err, "put", key)
	}
	d.observe(result.MutationToken)
	return store.CAS(result.Cas), nil
}

// Delete implements intent.Base.
func (d documents) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	result, err := d.remove(ctx, key, cas, d.opts.Durability.forWrite(store.Durable))
	if err == nil {
		d.observe(result.MutationToken)
	}
	return err
}

// Discard implements intent.Base. It bypasses the lineage, because the loss of this write is no rollback.
func (d documents) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	_, err := d.remove(ctx, key, cas, notDurable)
	return err
}

func (d documents) remove(
	ctx context.Context, key proto.Key, cas store.CAS, level memd.DurabilityLevel,
) (*gocbcore.DeleteResult, error) {
	id := key.Wire()
	result, err := execute(ctx, d.Store, operation[*gocbcore.DeleteResult]{
		id: id, durable: level != notDurable, failed: writeFailed,
		send: func(c collection) (*gocbcore.DeleteResult, error) { return c.remove(id, cas, level) },
	})
	return result, driver.Wrap(err, "delete", key)
}

// observe adds an acknowledged write to the lineage, if the server has sent a token.
func (d documents) observe(token gocbcore.MutationToken) {
	if token.VbUUID != 0 {
		d.lineage.observe(uint64(token.VbID), uint64(token.VbUUID), uint64(token.SeqNo))
	}
}
