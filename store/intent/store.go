// Package intent adds transactions to a store that can change only one record at a time, such as Couchbase. A transaction runs in
// four steps:
//
//  1. It writes a record of its own, the commit, which is undecided.
//  2. It puts an intent in the place of each of its records. An intent has the old record and the key of the commit.
//  3. It marks the commit as done, and adds the new records to it. This one write decides the transaction.
//  4. It replaces the intents by the new records, and deletes the commit.
//
// A reader that finds an intent reads the commit too. It returns the old record until the commit is done, and the new one from then
// on. A writer waits until the transaction has ended. If this takes longer than [lockTimeout], the node that runs the transaction has
// probably died. Then the writer completes the transaction, or rolls it back if it is undecided. So a transaction needs no node to
// survive, and no clocks that agree.
//
// A record that is only checked gets an intent too. So it cannot change before the transaction is decided. It keeps its CAS: see
// [proto.Intent].
//
// What a dead node leaves is put in order by the next write of one of its records. If there is none, it expires with these records. So
// beside records that are kept forever, it may stay forever.
package intent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

// Base is a store that can change one record at a time. Its methods and errors are as for [store.Store]. It need not check keys and
// options. Values may have 20 MiB, which is more than store.MaxValueBytes.
type Base interface {
	Get(ctx context.Context, key proto.Key) (store.Record, error)
	// GetExpiry also returns when the record expires. The zero time means never.
	GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error)
	Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error)
	Delete(ctx context.Context, key proto.Key, cas store.CAS) error
}

// Store has the records of a [Base]. All programs that use these records must use them through a Store. Reads, and writes with a
// condition, cost the same as on the Base, unless they find an intent or a conflict. Writes without a condition read the record first.
type Store struct {
	base    Base
	open    context.Context // ends with Close
	close   context.CancelFunc
	running sync.WaitGroup // deletes of commits

	mu        sync.Mutex              // guards firstWait
	firstWait map[proto.Key]time.Time // when a writer has first waited for a transaction, by the key of its commit
}

var _ store.Store = (*Store)(nil)

// New returns a store with transactions. Call Close at the end, and close the Base after it.
func New(base Base) *Store {
	s := &Store{base: base, firstWait: map[proto.Key]time.Time{}}
	s.open, s.close = context.WithCancel(context.Background())
	return s
}

// Close stops the work in the background. It does not close the Base.
func (s *Store) Close() {
	s.close()
	s.running.Wait()
}

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	record, err := s.base.Get(ctx, key)
	if err != nil || !proto.IsIntent(record.Value) {
		return record, err
	}
	v, err := s.inspect(ctx, key)
	if err == nil && !v.exists() {
		return store.Record{}, fmt.Errorf("get %s: %w", key, store.ErrNotFound)
	}
	return v.Record, err
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (cas store.CAS, err error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	value = wrapped(value)
	if opts.CAS != store.Any {
		if cas, err = s.base.Put(ctx, key, value, opts); !errors.Is(err, store.ErrConflict) {
			return cas, err
		}
	}
	err = s.replace(ctx, key, opts.CAS, func(old view) error {
		opts.CAS = old.stored
		cas, err = s.base.Put(ctx, key, value, opts)
		return err
	})
	return cas, err
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	if cas != store.Any {
		if err := s.base.Delete(ctx, key, cas); !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	found := true
	err := s.replace(ctx, key, cas, func(old view) error {
		if found = old.exists(); !found {
			return nil
		}
		return s.base.Delete(ctx, key, old.stored)
	})
	if err == nil && !found {
		return fmt.Errorf("delete %s: %w", key, store.ErrNotFound)
	}
	return err
}

// replace calls write as soon as no transaction holds the record, if the record meets the condition. It tries again if another
// writer comes in between.
func (s *Store) replace(ctx context.Context, key proto.Key, condition store.CAS, write func(old view) error) error {
	for {
		old, err := s.wait(ctx, key)
		if err == nil {
			err = old.check(condition)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if err := write(old); !changed(err) {
			return err
		}
	}
}

// changed reports whether a write failed because the record is not the one that was read.
func changed(err error) bool {
	return errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrNotFound)
}
