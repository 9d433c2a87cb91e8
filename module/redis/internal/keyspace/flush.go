package keyspace

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// Flush deletes all keys in some databases in constant time, by giving their headers a new epoch; see [Value.Epoch]. If
// the store supports listing, the records are then removed in the background.
//
// A node that still had the old header in its cache after Flush has returned would write values that count as deleted.
// So Flush first marks the headers, which holds back new writes, and then makes every node read them.
func (m *Manager) Flush(ctx context.Context, databases ...int) error {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	marked := map[int]header{}
	err := m.Do(ctx, func(u *Txn) (err error) {
		u.Writing(true)
		for _, database := range databases {
			err = cmp.Or(err, u.changeHeader(database, func(h *header) {
				h.flushing = true
				marked[database] = *h
			}))
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := m.completeFlush(ctx, marked); err != nil {
		return fmt.Errorf("%w: %v", record.ErrOutcomeUnknown, err) // the next write completes it
	}
	return nil
}

// completeFlush flushes the databases with the given marked headers, unless another caller has done so.
func (m *Manager) completeFlush(ctx context.Context, marked map[int]header) error {
	var keys []proto.Key
	for database := range marked {
		keys = append(keys, m.key(flushIDs[database]))
	}
	m.observePeers(keys)
	err := m.Do(ctx, func(u *Txn) (err error) {
		u.Writing(true)
		for database, old := range marked {
			err = cmp.Or(err, u.changeHeader(database, func(h *header) {
				if h.flushed == old.flushed {
					h.flushed = m.records.Clock.Next(h.flushed)
					h.flushing = false
				}
			}))
		}
		return err
	})
	if err == nil {
		m.invalidateUsage()
		for database := range marked {
			m.startSweep(database)
		}
	}
	return err
}

// flushedMethod makes a node measure the named tenant's keys again before it refuses a write for their quota.
var flushedMethod = cluster.Method[string, struct{}]{Name: "keyspace.flushed"}

func (m *Manager) serveFlushed(_ context.Context, tenant string) (struct{}, error) {
	m.records.Quotas.Invalidate(tenant, Kind)
	return struct{}{}, nil
}

// invalidateUsage invalidates the measured usage on all nodes. An unreachable one keeps it until its next measurement.
func (m *Manager) invalidateUsage() {
	if m.opts.Peers == nil {
		m.records.Quotas.Invalidate(m.opts.Tenant, Kind)
		return
	}
	ctx, cancel := context.WithTimeout(m.life, flushedTimeout)
	defer cancel()
	cluster.CallAll(ctx, m.opts.Peers, flushedMethod, m.opts.Tenant)
}

// flushingMethod makes a node read some marked headers, and returns a version above those of its earlier writes.
var flushingMethod = cluster.Method[[]proto.Key, proto.Version]{Name: "keyspace.flushing"}

func (m *Manager) serveFlushing(ctx context.Context, headers []proto.Key) (proto.Version, error) {
	if err := cluster.Detach(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.MaxLag)
	defer cancel()
	_, err := m.table.GetMany(ctx, headers)
	return m.records.Clock.Next(0), err
}

// observePeers waits until no peer can miss the marked headers. It advances the clock past their earlier writes, so
// that the sweep can remove those at once.
func (m *Manager) observePeers(headers []proto.Key) {
	if m.opts.Peers == nil {
		return
	}
	ctx, cancel := context.WithTimeout(m.life, cluster.MaxLag)
	defer cancel()
	for _, reply := range cluster.CallAll(ctx, m.opts.Peers, flushingMethod, headers) {
		if reply.Err == nil || errors.Is(reply.Err, cluster.ErrUnknownMethod) {
			m.records.Clock.Observe(reply.Value)
		} else {
			<-ctx.Done() // by then, the peer has received the invalidations or bypasses its cache
		}
	}
}

const (
	// flushTakeover is how long a write waits for a flush before it completes the flush itself.
	flushTakeover = 1500 * time.Millisecond
	// flushedTimeout is how long a completed flush waits for the replies to flushedMethod.
	flushedTimeout = time.Second / 4
)

// checkFlushes returns store.ErrConflict if a database has been flushed during the latest attempt, or if the attempt
// would write during a flush. Its writes must already have their versions.
func (r *runner) checkFlushes() error {
	m, u := r.manager, r.last
	want := record.Want{Arrived: m.records.Now()}
	writes := u.writes()
	if !writes && len(u.order) < 2 {
		return nil
	}
	if writes {
		want.Level = record.Latest // a read that is already in flight may predate the mark
	}
	var checked [MaxDatabases]*usedValue
	for _, v := range u.order {
		if v.database < 0 || checked[v.database] != nil && checked[v.database].flushed == v.flushed {
			continue
		}
		checked[v.database] = v
		switch h, err := m.readHeader(r.ctx, v.database, want); {
		case err != nil:
			return err
		case h.flushed != v.flushed:
			return store.ErrConflict
		case h.flushing && writes:
			r.blocked = cmp.Or(r.blocked, want.Arrived)
			if want.Arrived.Sub(r.blocked) > flushTakeover { // its node may have failed
				r.blocked = want.Arrived
				// In the background, so that the write can proceed if that node finishes first.
				m.tasks.Go(func() { _ = m.completeFlush(m.life, map[int]header{v.database: h}) })
			}
			return store.ErrConflict
		}
	}
	return nil
}

type sweepKey struct {
	tenant   string
	database int
}

// sweeps allows one sweep at a time for each database.
type sweeps struct {
	mu sync.Mutex // guards next
	// next has an entry for each database that is being swept: whether another pass has been requested.
	next map[sweepKey]bool
}

// request schedules a pass that begins after the call. It reports whether the caller must run the passes.
func (w *sweeps) request(key sweepKey) (first bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, running := w.next[key]
	w.next[key] = true
	return !running
}

// take reports whether another pass has been requested. If not, it ends the sweep.
func (w *sweeps) take(key sweepKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.next[key] {
		delete(w.next, key)
		return false
	}
	w.next[key] = false
	return true
}

// idle reports whether no database is being swept.
func (w *sweeps) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.next) == 0
}

// startSweep removes the flushed records in the background. All calls during a pass share the next one.
// [Manager.Reclaim] finds any leftovers.
func (m *Manager) startSweep(database int) {
	if key := (sweepKey{m.opts.Tenant, database}); m.sweeps.request(key) {
		m.tasks.Go(func() {
			for m.sweeps.take(key) {
				m.sweep(database)
			}
		})
	}
}

// sweep runs one pass. It pauses when its deletes have made a write conflict; see Txn.changedSince.
//
// It removes only records with a version up to that of the flush, because a key's next write is sure to exceed only
// that one. [Manager.Reclaim] replaces the others with tombstones.
func (m *Manager) sweep(database int) {
	ctx, cancel := context.WithTimeout(m.life, scanner.Timeout)
	defer cancel()
	flushed, err := m.flushed(ctx, m.records.Now(), database)
	if err != nil {
		return
	}
	prefix := m.key(databasePrefix(database))
	_, _ = scanner.Delete(ctx, m.records.Store, prefix, func(key proto.Key, stored store.Record) (store.CAS, bool) {
		if len(m.permits.contended(prefix)) > 0 && clock.Sleep(ctx, contendedFor) != nil {
			return 0, false
		}
		r, err := decode(key, stored.Value)
		return stored.CAS, err == nil && r.record.Version <= flushed
	})
}

// flushDatabase is an internal database that holds each database's header. Clients cannot select it.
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
	h, err := m.header(ctx, now, database)
	return h.flushed, err
}

// header returns the header of a database. An internal database has the zero value.
func (m *Manager) header(ctx context.Context, now time.Time, database int) (header, error) {
	if database < 0 {
		return header{}, nil
	}
	return m.readHeader(ctx, database, record.Want{Arrived: now})
}

// readHeader returns a header from the cache, or else reads it as want says. A marked one may be replaced at any
// moment, so it is always read from the store.
func (m *Manager) readHeader(ctx context.Context, database int, want record.Want) (header, error) {
	if entry, ok := m.table.Hit(m.key(flushIDs[database]), want.Arrived); ok {
		if h := headerOf(&entry.Value.record); !h.flushing {
			return h, nil
		}
		want.Level = record.Latest
	}
	entry, err := m.read(ctx, flushIDs[database], want)
	if entry == nil {
		return header{}, err
	}
	return headerOf(&entry.Value.record), nil
}

// header is like Manager.header, but consecutive keys share a lookup. checkFlushes notices if it is outdated.
func (u *Txn) header(database int) (header, error) {
	if n := len(u.order); n > 0 && u.order[n-1].database == database {
		return header{flushed: u.order[n-1].flushed, events: u.order[n-1].events}, nil
	}
	return u.manager.header(u.ctx, u.Now, database)
}
