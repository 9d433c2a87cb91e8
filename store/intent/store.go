// Package intent adds multi-key transactions to a store that offers only single-record atomicity, such as Couchbase. A
// transaction runs in four steps:
//
//  1. It writes a commit record in the undecided state, while it reads the records that it expects to exist.
//  2. It replaces each of its records with an intent, which holds the old record and the key of the commit record.
//  3. It marks the commit record as done and adds the new records to it. This single write is the commit point.
//  4. After Transact has returned, it replaces the intents with the new records and deletes the commit record.
//     After a login, it first waits a moment, so that the session's next save does not have to.
//
// A reader that finds an intent also reads the commit record, and returns the old record before the commit point and
// the new one after it. A writer waits for the transaction to be decided. After [lockTimeout] it assumes that the
// coordinating node has died, and rolls the transaction back. The protocol therefore relies neither on any node
// surviving nor on synchronized clocks.
//
// Each step relies on the one before, so all writes but the last are durable. The base must not show a durable write
// before it is durable. An intent also makes the revision that it wraps durable, so no transaction rests on a read that
// is lost. Step 1 also shows that the commit record's shard completes durable writes, before any lock depends on it.
//
// Records that are only checked get an intent too, so they cannot change before the transaction is decided. A
// transaction that only checks writes nothing, unless several of its records must be absent.
//
// Step 4 must not change the CAS that callers have for a record. So the record stays in an envelope with that CAS, a
// [proto.Intent] without a commit record, until its next write.
//
// The leftovers of a dead node's transaction are cleaned up by the next write to one of its records. Failing that, they
// expire with those records, or never if the records have no TTL.
package intent

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

// Base is a store with single-record atomicity. Its methods and errors match [store.Store], but it need not validate
// keys or options. Values can reach 20 MiB, which exceeds store.MaxValueBytes.
type Base interface {
	Get(ctx context.Context, key proto.Key) (store.Record, error)
	// GetExpiry also returns when the record expires. The zero time means never.
	GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error)
	Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error)
	Delete(ctx context.Context, key proto.Key, cas store.CAS) error
	// Discard is like Delete, but a crash or a failover may undo it.
	Discard(ctx context.Context, key proto.Key, cas store.CAS) error
}

// Store adds transactions to a [Base]. All access to the records must go through a Store. Reads and conditional writes
// cost the same as on the Base, unless they hit an intent or a conflict. Unconditional writes read the record first,
// and so does the first write after another node's transaction.
type Store struct {
	base    Base
	clocks  store.Clocks
	open    context.Context // canceled by Close
	close   context.CancelFunc
	running task.Group // cleanUp, and the ends of transactions

	background  *semaphore.Weighted // bytes held by transactions that have returned
	delayed     *semaphore.Weighted // the same for those that wait for settleDelay
	settlements settlements

	mu        sync.Mutex              // guards the fields below
	firstWait map[proto.Key]time.Time // when a writer first blocked on a transaction, by commit key
	leftovers map[proto.Key]bool      // commit keys; nil unless cleanUp is running
}

var _ store.Store = (*Store)(nil)

// New returns a transactional store on top of base. Close the Store before closing base. If clocks is nil, the
// system clock is trusted.
func New(base Base, clocks store.Clocks) *Store {
	s := &Store{base: base, background: semaphore.NewWeighted(maxBackground), firstWait: map[proto.Key]time.Time{}}
	s.delayed = semaphore.NewWeighted(maxBackground)
	s.clocks = clocks.Or(time.Now)
	s.settlements.seed = maphash.MakeSeed()
	s.open, s.close = context.WithCancel(context.Background())
	return s
}

// now returns the present, for the deadlines in intents and commit records.
func (s *Store) now() clock.Interval {
	earliest, latest := s.clocks()
	return clock.Interval{Earliest: earliest, Latest: latest}
}

// Close waits for the transactions that have returned, and stops the cleanup. It does not close the Base.
func (s *Store) Close() {
	s.close()
	s.running.Close()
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
	if envelope, err := proto.DecodeIntent(record.Value); err == nil && envelope.Commit == (proto.Key{}) {
		if v := (view{Record: record}).before(envelope).current(s.now()); v.exists() {
			return v.Record, nil
		}
	}
	record, _, err = s.GetExpiry(ctx, key)
	return record, err
}

// GetExpiry is like Get for a valid key, and also returns when the record expires. The zero time means never.
func (s *Store) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	v, err := s.inspect(ctx, key)
	if err == nil && !v.exists() {
		return store.Record{}, time.Time{}, fmt.Errorf("get %s: %w", key, store.ErrNotFound)
	}
	return v.Record, v.expires, err
}

// Put implements store.Store.
func (s *Store) Put(
	ctx context.Context, key proto.Key, value []byte, opts store.PutOptions,
) (cas store.CAS, err error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	value = wrapped(value)
	condition := opts.CAS
	if stored, ok := s.settlements.translate(ctx, key, condition); ok {
		opts.CAS = stored
		if cas, err = s.base.Put(ctx, key, value, opts); !errors.Is(err, store.ErrConflict) {
			return cas, err
		}
	}
	err = s.replace(ctx, key, condition, func(old view) error {
		opts.CAS = old.stored
		if old.commit != nil {
			// If the intent came back after its commit record is deleted, it would count as rolled back.
			opts.Durability = store.Durable
		}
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
	if stored, ok := s.settlements.translate(ctx, key, cas); ok {
		if err := s.base.Delete(ctx, key, stored); !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	found := true
	err := s.replace(ctx, key, cas, func(old view) error {
		found = old.exists()
		if !found {
			return nil
		}
		return s.base.Delete(ctx, key, old.stored)
	})
	if cas == store.Any && errors.Is(err, store.ErrNoSpace) {
		// The base has no memory to read the record. If it is an intent, the delete prevails over its transaction.
		return s.base.Delete(ctx, key, cas)
	}
	if err == nil && !found {
		return fmt.Errorf("delete %s: %w", key, store.ErrNotFound)
	}
	return err
}

// replace waits until the record is unlocked, checks the precondition and calls write. It retries if it loses a race
// with another writer.
func (s *Store) replace(ctx context.Context, key proto.Key, condition store.CAS, write func(old view) error) error {
	for {
		old, err := s.wait(ctx, key)
		if err == nil {
			err = driver.Check(condition, old.CAS)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		if err := write(old); !changed(err) {
			return err
		}
	}
}

// changed reports whether a write failed because the record changed after it was read.
func changed(err error) bool {
	return errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrNotFound)
}
