package keyspace

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/singleflight"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Entry is a key returned by [Manager.List].
type Entry struct {
	// Position is the key's scan cursor. It is nonzero and the same on all nodes.
	Position uint64
	Name     string
	Type     proto.ValueType

	expires time.Time
}

// Listing is a sequence of keys. It shares its memory with the other readers of the same scan.
type Listing struct {
	entries []Entry
	now     time.Time
}

// All yields the keys that have not expired, in position order.
func (l Listing) All(yield func(Entry) bool) {
	for _, e := range l.entries {
		if (e.expires.IsZero() || l.now.Before(e.expires)) && !yield(e) {
			return
		}
	}
}

// Len counts the keys that have not expired.
func (l Listing) Len() (n int) {
	for range l.All {
		n++
	}
	return n
}

// lists caches each database's latest key listing, because clients page through it.
type lists struct {
	mu  sync.Mutex // guards all
	all map[listKey]*list

	slot   chan struct{}                      // semaphore for reads, each of which scans a whole database
	queued singleflight.Group[listKey, *list] // reads waiting for the slot
}

type listKey struct {
	tenant   string
	database int
}

// list is the result of one scan of a database's keys.
type list struct {
	singleflight.Call
	entries []Entry
	cancel  context.CancelFunc

	waiters int         // guarded by lists.mu
	expiry  *time.Timer // guarded by lists.mu
}

// listAge is how long a listing stays cached.
const listAge = time.Minute

// List returns a database's keys after the given position, in position order. Position zero scans the store, so the
// result includes every key that existed at the time of the call. Other positions may use a cached listing and, as in
// Redis, miss keys added since. List returns errors.ErrUnsupported if the store does not support listing.
func (m *Manager) List(ctx context.Context, database int, after uint64) (Listing, error) {
	arrived, key := m.records.Now(), listKey{m.opts.Tenant, database}
	known := m.lists.get(key)
	if known == nil || arrived.Sub(known.Began()) > listAge || after == 0 {
		var err error
		if known, err = m.awaitList(ctx, key, arrived); err != nil {
			return Listing{}, err
		}
	}
	at, found := slices.BinarySearchFunc(known.entries, after, func(e Entry, position uint64) int {
		return cmp.Compare(e.Position, position)
	})
	if found {
		at++
	}
	return Listing{known.entries[at:], m.records.Now()}, nil
}

func (l *lists) get(key listKey) *list {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[key]
}

func (l *lists) set(key listKey, read *list) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.all[key]; old != nil {
		old.expiry.Stop() // the timer would keep it in memory
	}
	l.all[key] = read
	read.expiry = time.AfterFunc(listAge, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.all[key] == read {
			delete(l.all, key)
		}
	})
}

// join returns the queued scan of a database, or queues the one that begin returns. The caller must call leave.
func (l *lists) join(key listKey, begin func() *list) (scan *list, leader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	scan, leader = l.queued.Join(key, singleflight.Cutoff{}, begin)
	scan.waiters++
	return scan, leader
}

// leave cancels a scan when its last waiter leaves.
func (l *lists) leave(key listKey, scan *list) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if scan.waiters--; scan.waiters == 0 {
		l.queued.Remove(key, scan)
		scan.cancel()
	}
}

// awaitList returns a listing from a scan that starts after the call. Callers share a scan until it acquires the slot.
// It runs for as long as any of them waits.
func (m *Manager) awaitList(ctx context.Context, key listKey, now time.Time) (*list, error) {
	var shared context.Context
	l, leader := m.lists.join(key, func() *list {
		l := &list{Call: singleflight.Begin(now)}
		shared, l.cancel = context.WithCancel(tracing.Continue(m.life, ctx))
		return l
	})
	defer m.lists.leave(key, l)
	read := func() {
		select {
		case m.lists.slot <- struct{}{}:
			defer func() { <-m.lists.slot }()
			m.lists.queued.Remove(key, l)
			l.Finish(m.readList(shared, key, l))
		case <-shared.Done():
			l.Finish(fmt.Errorf("%w: listing keys: %w", store.ErrUnavailable, shared.Err()))
		}
	}
	if leader && !m.tasks.Go(read) {
		read() // fails immediately because m.life is canceled
	}
	defer tracing.WaitFor(ctx, tracing.Store).End()
	if err := l.Wait(ctx); err != nil {
		return nil, fmt.Errorf("%w: listing keys: %w", store.ErrUnavailable, err)
	}
	return l, l.Err()
}

func (m *Manager) readList(ctx context.Context, key listKey, l *list) error {
	now := m.records.Now()
	add := func(_ proto.Key, _ store.CAS, r *revision, flushed proto.Version) error {
		if v := r.value(now, flushed); v != nil {
			sum := sha256.Sum256([]byte(v.Name))
			entry := Entry{Position: binary.BigEndian.Uint64(sum[:]) | 1, Name: v.Name, Type: v.Type}
			if !v.Expires.IsZero() {
				entry.expires = v.Expires.Add(v.Slack)
			}
			l.entries = append(l.entries, entry)
		}
		return nil
	}
	if err := m.visit(ctx, m.records.Store, key.database, add); err != nil {
		return err
	}
	slices.SortFunc(l.entries, func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) })
	m.lists.set(key, l)
	return nil
}

// visit calls f for each record of a database until f fails, and passes it the version of the last Flush.
func (m *Manager) visit(
	ctx context.Context, s store.Store, database int,
	f func(key proto.Key, cas store.CAS, r *revision, flushed proto.Version) error,
) error {
	flushed, err := m.flushed(ctx, m.records.Now(), database)
	if err != nil {
		return err
	}
	prefix := m.key(strconv.Itoa(database) + "/")
	return store.List(ctx, s, prefix, func(key proto.Key, stored store.Record) error {
		if err := ctx.Err(); err != nil { // a driver may check it only between pages
			return fmt.Errorf("%w: listing keys: %w", store.ErrUnavailable, err)
		}
		if r, err := decode(key, stored.Value); err == nil { // klatch store check reports corrupt records
			return f(key, stored.CAS, r, flushed)
		}
		return nil
	})
}

// Flush deletes all keys in a database in constant time, by writing a version below which all values count as deleted.
// If the store supports listing, the records are then removed in the background.
func (m *Manager) Flush(ctx context.Context, database int) error {
	name, version := fmt.Append(nil, database), m.records.Clock.Next(0)
	err := m.Do(ctx, func(u *Txn) error {
		if old, err := u.Get(flushDatabase, name); err != nil || old != nil && flushVersion(old) >= version {
			return err
		}
		encoded := binary.BigEndian.AppendUint64(nil, uint64(version))
		return u.Set(flushDatabase, name, &Value{Type: proto.StringValue, Members: [][]byte{encoded}})
	})
	if err == nil {
		m.records.Quotas.Invalidate(m.opts.Tenant, proto.KindValue)
		m.startSweep(m.records.Store, database)
	}
	return err
}

// sweepTimeout bounds the cleanup after a Flush.
const sweepTimeout = 10 * time.Minute

// sweeps allows one sweep at a time for each database.
type sweeps struct {
	mu sync.Mutex // guards next
	// next has an entry for each database that is being swept: the store that its next pass will list, or nil.
	next map[listKey]store.Store
}

// request asks for a pass that begins after the call. It reports whether the caller must run the passes.
func (w *sweeps) request(key listKey, s store.Store) (first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, running := w.next[key]
	w.next[key] = s
	return !running
}

// take returns the store for the next pass. If none has been requested, it ends the sweep and returns nil.
func (w *sweeps) take(key listKey) store.Store {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.next[key]
	if w.next[key] = nil; s == nil {
		delete(w.next, key)
	}
	return s
}

// idle reports whether no database is being swept.
func (w *sweeps) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.next) == 0
}

// startSweep removes the flushed records that s lists, in the background. All calls during a pass share the next one.
// [Manager.Reclaim] finds any leftovers.
func (m *Manager) startSweep(s store.Store, database int) {
	if key := (listKey{m.opts.Tenant, database}); m.sweeps.request(key, s) {
		m.tasks.Go(func() {
			for s := m.sweeps.take(key); s != nil; s = m.sweeps.take(key) {
				m.sweep(s, database)
			}
		})
	}
}

// sweep runs one pass. It deletes the records as they are listed, so its memory does not grow with their number.
func (m *Manager) sweep(s store.Store, database int) {
	ctx, cancel := context.WithTimeout(m.life, sweepTimeout)
	defer cancel()
	_ = m.visit(ctx, s, database, func(key proto.Key, cas store.CAS, r *revision, flushed proto.Version) error {
		if r.record.Version <= flushed {
			if err := m.records.Store.Delete(ctx, key, cas); errors.Is(err, store.ErrUnavailable) {
				return err
			}
		}
		return nil
	})
}

// flushDatabase is an internal database that holds each database's flush version. Clients cannot select it.
const flushDatabase = -2

// flushVersion decodes a record of flushDatabase.
func flushVersion(v *Value) proto.Version {
	if v.Type == 0 {
		return 0
	}
	return proto.Version(binary.BigEndian.Uint64(v.Members[0]))
}

// MaxDatabases is the number of selectable databases, as in Redis.
const MaxDatabases = 16

// flushIDs are the record IDs of the flush versions, precomputed because every read needs one.
var flushIDs = func() (ids [MaxDatabases]string) {
	for i := range ids {
		ids[i] = string(recordID(nil, flushDatabase, fmt.Append(nil, i)))
	}
	return ids
}()

// flushed returns the version written by the last Flush, or zero.
func (m *Manager) flushed(ctx context.Context, now time.Time, database int) (proto.Version, error) {
	if database < 0 {
		return 0, nil
	}
	entry, ok := m.table.Hit(m.key(flushIDs[database]), now)
	if !ok {
		var err error
		if entry, err = m.read(ctx, flushIDs[database], record.Want{Arrived: now}); entry == nil || err != nil {
			return 0, err
		}
	}
	return flushVersion(&entry.Value.record), nil
}
