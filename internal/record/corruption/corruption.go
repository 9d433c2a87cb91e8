// Package corruption detects unreadable records. It counts and logs them, and quarantines their bytes under another
// key, so that the owning package can overwrite the record and an operator can still inspect it.
package corruption

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

const (
	// kept is the store TTL of a quarantined record.
	kept = 7 * 24 * time.Hour
	// quiet is how long after the last corrupt record the problem is cleared.
	quiet = 10 * time.Minute
	// maxKnown limits the set of keys used to log and quarantine each corrupt record only once.
	maxKnown = 10_000
	// maxWaiting is the capacity of the quarantine queue. Dropped records are reported again on their next read.
	maxWaiting = 256
	// copyTimeout bounds the write of one quarantined record.
	copyTimeout = 5 * time.Second
)

// Options configure a [Store]. All fields are required.
type Options struct {
	Store    store.Store
	Problems *health.Problems // receives health.StoreCorrupt
	Logger   *zap.Logger
}

// Store wraps a store and detects corrupt records. It is safe for concurrent use.
type Store struct {
	store.Store
	opts   Options
	found  chan record
	counts sync.Map // *atomic.Uint64 by proto.Kind: operations that hit a corrupt record

	stop    context.CancelFunc
	running sync.WaitGroup
}

var _ store.Lister = (*Store)(nil)

// record is a corrupt record.
type record struct {
	key   proto.Key
	value []byte // empty if even the raw bytes are unreadable
	cause error
}

// New wraps a store. The caller must call Close, which leaves the wrapped store open.
func New(opts Options) *Store {
	ctx, stop := context.WithCancel(context.Background())
	s := &Store{Store: opts.Store, opts: opts, found: make(chan record, maxWaiting), stop: stop}
	s.running.Go(func() { s.run(ctx) })
	return s
}

// Close stops quarantining records.
func (s *Store) Close() {
	s.stop()
	s.running.Wait()
}

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	read, err := s.Store.Get(ctx, key)
	s.check(key, read.Value, err)
	return read, err
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	cas, err := s.Store.Put(ctx, key, value, opts)
	s.check(key, nil, err)
	return cas, err
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	err := s.Store.Delete(ctx, key, cas)
	s.check(key, nil, err)
	return err
}

// List implements store.Lister.
func (s *Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	return store.ListRange(ctx, s.Store, r, visit)
}

// Count implements store.Counter.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (int, error) {
	return store.Count(ctx, s.Store, prefix)
}

// Barrier implements store.Confirmer.
func (s *Store) Barrier() store.Barrier { return store.NewBarrier(s.Store) }

func (s *Store) check(key proto.Key, value []byte, err error) {
	if err != nil && errors.Is(err, store.ErrCorrupt) {
		s.report(record{key, value, err})
	}
}

// Report reports an undecodable record to s if it is a [Store]. An empty value is ignored, because Get has already
// reported it.
func Report(s store.Store, key proto.Key, value []byte, cause error) {
	if s, ok := s.(*Store); ok && len(value) > 0 {
		s.report(record{key, value, cause})
	}
}

func (s *Store) report(r record) {
	s.count(r.key.Kind)
	select {
	case s.found <- r:
	default:
	}
}

func (s *Store) run(ctx context.Context) {
	known := map[proto.Key]bool{}
	over := time.NewTimer(quiet)
	defer over.Stop()
	for {
		select {
		case r := <-s.found:
			over.Reset(quiet)
			if known[r.key] {
				continue
			}
			if len(known) == maxKnown {
				clear(known)
			}
			known[r.key] = true
			s.setAside(ctx, r)
			s.opts.Problems.Set(health.StoreCorrupt, fmt.Sprintf("%d stored records are corrupt, such as %s: "+
				"run klatch store check to see all, and restore a backup if you need them", len(known), r.key))
		case <-over.C:
			clear(known)
			s.opts.Problems.Set(health.StoreCorrupt, "")
		case <-ctx.Done():
			return
		}
	}
}

// setAside quarantines a corrupt record's bytes under another key and logs both keys.
func (s *Store) setAside(ctx context.Context, r record) {
	if len(r.value) == 0 {
		s.opts.Logger.Error("part of the store is unreadable", zap.Stringer("key", r.key), zap.Error(r.cause))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	// The key is deterministic, so all nodes quarantine the record in the same place.
	id := fmt.Sprintf("%c/%s/%08x", r.key.Kind, r.key.ID, crc32.ChecksumIEEE(r.value))
	copied := proto.NewKey(r.key.Tenant, proto.KindQuarantine, id)
	_, err := s.Store.Put(ctx, copied, r.value, store.PutOptions{CAS: store.Absent, TTL: kept})
	if err != nil && !errors.Is(err, store.ErrConflict) {
		s.opts.Logger.Error("corrupt record could not be quarantined",
			zap.Stringer("key", r.key), zap.Error(errors.Join(r.cause, err)))
		return
	}
	s.opts.Logger.Error("corrupt record quarantined for a week",
		zap.Stringer("key", r.key), zap.Stringer("copy", copied), zap.Error(r.cause))
}
