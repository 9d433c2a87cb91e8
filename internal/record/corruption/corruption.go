// Package corruption notices records that cannot be read. It counts and logs them, and copies their bytes to another key. So the package
// that owns such a record can write a new one in its place, and an operator can still look at the old bytes.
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
	// kept is how long the bytes of a damaged record stay in the store.
	kept = 7 * 24 * time.Hour
	// quiet is how long no damaged record must be found until the problem counts as over.
	quiet = 10 * time.Minute
	// maxKnown limits how many damaged records are remembered, so that each is logged and copied once.
	maxKnown = 10_000
	// maxWaiting is how many records can wait to be copied. If there are more, their next read reports them again.
	maxWaiting = 256
	// copyTimeout limits one copy.
	copyTimeout = 5 * time.Second
)

// Options configure a [Store]. All fields are required.
type Options struct {
	Store    store.Store
	Problems *health.Problems // gets health.StoreCorrupt
	Logger   *zap.Logger
}

// Store passes all operations to another store, and notices damaged records. It is safe for concurrent use.
type Store struct {
	store.Store
	opts   Options
	found  chan record
	counts sync.Map // reads and writes that have met damage, as *atomic.Uint64 by proto.Kind

	stop    context.CancelFunc
	running sync.WaitGroup
}

var _ store.Lister = (*Store)(nil)

// record is a damaged record.
type record struct {
	key   proto.Key
	value []byte // empty if not even the damaged bytes can be read
	cause error
}

// New wraps a store. Call Close at the end; Close does not close the wrapped store.
func New(opts Options) *Store {
	ctx, stop := context.WithCancel(context.Background())
	s := &Store{Store: opts.Store, opts: opts, found: make(chan record, maxWaiting), stop: stop}
	s.running.Go(func() { s.run(ctx) })
	return s
}

// Close stops the copying of damaged records.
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
func (s *Store) List(ctx context.Context, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	return store.List(ctx, s.Store, prefix, visit)
}

// Barrier implements store.Confirmer.
func (s *Store) Barrier() store.Barrier { return store.NewBarrier(s.Store) }

func (s *Store) check(key proto.Key, value []byte, err error) {
	if err != nil && errors.Is(err, store.ErrCorrupt) {
		s.report(record{key, value, err})
	}
}

// Report tells a [Store] about a record that cannot be decoded. Other stores ignore it. An empty value is ignored too, because Get
// has reported it.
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
			s.opts.Problems.Set(health.StoreCorrupt, fmt.Sprintf("%d records of the store are damaged, such as %s: "+
				"run klatch store check to see all, and restore a backup if you need them", len(known), r.key))
		case <-over.C:
			clear(known)
			s.opts.Problems.Set(health.StoreCorrupt, "")
		case <-ctx.Done():
			return
		}
	}
}

// setAside copies the bytes of a damaged record to another key, and logs both keys.
func (s *Store) setAside(ctx context.Context, r record) {
	if len(r.value) == 0 {
		s.opts.Logger.Error("a part of the store cannot be read", zap.Stringer("key", r.key), zap.Error(r.cause))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	// Each node that reads the record makes the same key.
	copied := proto.NewKey(r.key.Tenant, proto.KindDamaged, fmt.Sprintf("%c/%s/%08x", r.key.Kind, r.key.ID, crc32.ChecksumIEEE(r.value)))
	_, err := s.Store.Put(ctx, copied, r.value, store.PutOptions{CAS: store.Absent, TTL: kept})
	if err != nil && !errors.Is(err, store.ErrConflict) {
		s.opts.Logger.Error("a record is damaged, and its bytes could not be copied", zap.Stringer("key", r.key), zap.Error(errors.Join(r.cause, err)))
		return
	}
	s.opts.Logger.Error("a record is damaged; its bytes stay under another key for a week", zap.Stringer("key", r.key), zap.Stringer("copy", copied), zap.Error(r.cause))
}
