// Package memory is the store driver for memory: URLs. It is an in-process store for tests and single nodes. Its
// records are lost when it is closed.
package memory

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/btree"

	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

var (
	_ store.Lister      = (*Store)(nil)
	_ store.Counter     = (*Store)(nil)
	_ store.Snapshotter = (*Store)(nil)
)

// Options configure a Store. The zero value is usable.
type Options struct {
	// Now is the clock used for record expiry. The default is time.Now.
	Now func() time.Time
}

// Store keeps records in a map. It is safe for concurrent use.
type Store struct {
	now func() time.Time

	mu       sync.RWMutex // guards the rest
	records  map[proto.Key]*entry
	ordered  *btree.BTreeG[*entry] // the same entries, for listing
	expiries *btree.BTreeG[*entry] // those that have a TTL
	last     store.CAS             // last CAS issued; shared by all keys so that none is reused
	closed   bool
}

// entry is one record. Writes replace the value slice and never mutate it, so readers can use it without the lock.
type entry struct {
	key     proto.Key
	value   []byte
	cas     store.CAS
	expires time.Time // zero means no expiry
}

func (e *entry) live(now time.Time) bool { return e.expires.IsZero() || e.expires.After(now) }

func (e *entry) before(other *entry) bool {
	a, b := e.key, other.key
	return cmp.Or(strings.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Kind, b.Kind), strings.Compare(a.ID, b.ID)) < 0
}

// New returns an empty store.
func New(opts Options) *Store {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	return &Store{
		now:      opts.Now,
		records:  map[proto.Key]*entry{},
		ordered:  btree.NewG(32, (*entry).before),
		expiries: btree.NewG(32, (*entry).expiresBefore),
	}
}

// Close drops all records. Later operations fail with store.ErrUnavailable.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.records = nil
	s.ordered = nil
	s.expiries = nil
	return nil
}

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if err := store.CheckKey(key); err != nil {
		return store.Record{}, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.usable(ctx); err != nil {
		return store.Record{}, fmt.Errorf("get %s: %w", key, err)
	}
	e := s.find(key)
	if e == nil {
		return store.Record{}, fmt.Errorf("get %s: %w", key, store.ErrNotFound)
	}
	return e.record(), nil
}

// GetMany implements store.Store.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if err := store.CheckKeys(keys); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.usable(ctx); err != nil {
		return nil, fmt.Errorf("get %d records: %w", len(keys), err)
	}
	records := make([]store.Record, len(keys))
	for i, key := range keys {
		records[i].CAS = store.Absent
		if e := s.find(key); e != nil {
			records[i] = e.record()
		}
	}
	return records, nil
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := store.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(ctx); err != nil {
		return 0, fmt.Errorf("put %s: %w", key, err)
	}
	now := s.now()
	s.collect(now)
	if err := driver.Check(opts.CAS, s.cas(key)); err != nil {
		return 0, fmt.Errorf("put %s: %w", key, err)
	}
	return s.write(key, value, opts.TTL, now), nil
}

// cas returns the CAS of the live record of key, or store.Absent. The caller holds mu.
func (s *Store) cas(key proto.Key) store.CAS {
	if e := s.find(key); e != nil {
		return e.cas
	}
	return store.Absent
}

// write replaces the record of key, or creates it. The caller holds mu.
func (s *Store) write(key proto.Key, value []byte, ttl time.Duration, now time.Time) store.CAS {
	e := s.records[key]
	if e == nil {
		// Clone the key's strings, which might otherwise pin a much larger buffer.
		key := proto.Key{Tenant: strings.Clone(key.Tenant), Kind: key.Kind, ID: strings.Clone(key.ID)}
		e = &entry{key: key}
		s.records[key] = e
		s.ordered.ReplaceOrInsert(e)
	}
	s.expiries.Delete(e)
	s.last++
	e.value = slices.Clone(value)
	e.cas = s.last
	e.expires = time.Time{}
	if ttl != store.Forever {
		e.expires = now.Add(ttl)
		s.expiries.ReplaceOrInsert(e)
	}
	return e.cas
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := store.CheckDelete(key, cas); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(ctx); err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	s.collect(s.now())
	e := s.find(key)
	switch {
	case e == nil:
		return fmt.Errorf("delete %s: %w", key, store.ErrNotFound)
	case cas != store.Any && cas != e.cas:
		return fmt.Errorf("delete %s: %w", key, store.ErrConflict)
	}
	s.remove(e)
	return nil
}

// List implements store.Lister.
func (s *Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	idAt := len(r.Prefix.AppendPrefix(nil))
	return driver.List(r, func(key proto.Key, found store.Record) error {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("list %s: %w: %w", r.Prefix, store.ErrUnavailable, err)
		}
		return visit(key, store.Record{Value: append([]byte{}, found.Value...), CAS: found.CAS})
	}, func(from, _ string, limit int) (page driver.Page, err error) {
		err = s.each(ctx, r.Prefix, from[idAt:], func(e *entry) bool {
			row := driver.Row{Key: e.key.Wire(), Record: store.Record{Value: e.value, CAS: e.cas}}
			page.Rows = append(page.Rows, row)
			if len(page.Rows) == limit {
				page.Last = row.Key
			}
			return page.Last == ""
		})
		return page, err
	})
}

// Count implements store.Counter.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (count int, err error) {
	err = s.each(ctx, prefix, "", func(*entry) bool {
		count++
		return true
	})
	if err != nil {
		return 0, fmt.Errorf("count %s: %w", prefix, err)
	}
	return count, nil
}

// Snapshot implements store.Snapshotter.
func (s *Store) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) error {
	var found []entry
	err := s.each(ctx, proto.Key{}, "", func(e *entry) bool {
		found = append(found, *e)
		return true
	})
	if err != nil {
		return err
	}
	for _, e := range found {
		if err := visit(e.key, e.record().Value, e.expires); err != nil {
			return err
		}
	}
	return nil
}

// each calls visit in key order, with mu held and until it returns false, for the live entries under prefix whose IDs
// are not before from. The zero prefix matches all entries.
func (s *Store) each(ctx context.Context, prefix proto.Key, from string, visit func(*entry) bool) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.usable(ctx); err != nil {
		return err
	}
	now := s.now()
	first := &entry{key: prefix}
	first.key.ID = max(prefix.ID, from)
	s.ordered.AscendGreaterOrEqual(first, func(e *entry) bool {
		under := e.key.Tenant == prefix.Tenant && e.key.Kind == prefix.Kind && strings.HasPrefix(e.key.ID, prefix.ID)
		return (under || prefix == proto.Key{}) && (!e.live(now) || visit(e))
	})
	return nil
}

// usable returns an error if the store is closed or ctx is done. The caller holds mu.
func (s *Store) usable(ctx context.Context) error {
	if s.closed {
		return driver.ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	return nil
}

// writable is like usable, and also checks the pin of a write.
func (s *Store) writable(ctx context.Context) error {
	if err := s.usable(ctx); err != nil {
		return err
	}
	if pin := store.PinOf(ctx); pin != (store.Pin{}) {
		if e := s.find(pin.Key()); e == nil || string(e.value) != pin.ID {
			return store.ErrReplaced
		}
	}
	return nil
}

// find returns the live entry of key or nil. The caller holds mu.
func (s *Store) find(key proto.Key) *entry {
	if e := s.records[key]; e != nil && e.live(s.now()) {
		return e
	}
	return nil
}

func (e *entry) record() store.Record {
	// As in all drivers, an empty value is a non-nil slice.
	return store.Record{Value: append(make([]byte, 0, len(e.value)), e.value...), CAS: e.cas}
}
