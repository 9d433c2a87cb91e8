package keyspace

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// Flush deletes all keys in a database in constant time, by writing a version below which all values count as deleted.
// If the store supports listing, the records are then removed in the background.
func (m *Manager) Flush(ctx context.Context, database int) error {
	version := m.records.Clock.Next(0)
	err := m.Do(ctx, func(u *Txn) error {
		u.flushes = true
		return u.changeHeader(database, func(h *header) { h.flushed = max(h.flushed, version) })
	})
	if err == nil {
		m.records.Quotas.Invalidate(m.opts.Tenant, Kind)
		m.startSweep(database)
	}
	return err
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

// sweep runs one pass.
func (m *Manager) sweep(database int) {
	ctx, cancel := context.WithTimeout(m.life, scanner.Timeout)
	defer cancel()
	flushed, err := m.flushed(ctx, m.records.Now(), database)
	if err != nil {
		return
	}
	prefix := m.key(databasePrefix(database))
	_, _ = scanner.Delete(ctx, m.records.Store, prefix, func(key proto.Key, stored store.Record) (store.CAS, bool) {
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
	entry, ok := m.table.Hit(m.key(flushIDs[database]), now)
	if !ok {
		var err error
		if entry, err = m.read(ctx, flushIDs[database], record.Want{Arrived: now}); entry == nil || err != nil {
			return header{}, err
		}
	}
	return headerOf(&entry.Value.record), nil
}
