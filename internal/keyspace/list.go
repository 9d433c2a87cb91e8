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

// Entry is a key of a database, as [Manager.List] returns it.
type Entry struct {
	// Position is the place of the key in the order of the list. It is never zero, and the same on all nodes.
	Position uint64
	Name     string
	Type     proto.ValueType

	expires time.Time
}

// lists has the last list of each database, because a client reads a long list in many parts.
type lists struct {
	mu  sync.Mutex // guards all
	all map[listKey]*list

	slot   chan struct{}                      // held during a read: each one scans a whole database
	queued singleflight.Group[listKey, *list] // reads that wait for the slot
}

type listKey struct {
	tenant   string
	database int
}

// list is one read of the keys of a database.
type list struct {
	singleflight.Call
	entries []Entry
}

// listAge is how long a node keeps a list.
const listAge = time.Minute

// List returns the keys of a database behind a position, in their order. With the position zero it reads the store. Then the list has
// each key that was there when List was called. With another position it may use an older list, so a key that is added in the meantime
// may be missing, as in Redis. Some stores cannot list their records: then List returns errors.ErrUnsupported.
func (m *Manager) List(ctx context.Context, database int, after uint64) ([]Entry, error) {
	arrived, key := m.records.Now(), listKey{m.opts.Tenant, database}
	known := m.lists.get(key)
	if known == nil || arrived.Sub(known.Began()) > listAge || after == 0 {
		var err error
		if known, err = m.awaitList(ctx, key, arrived); err != nil {
			return nil, err
		}
	}
	at, found := slices.BinarySearchFunc(known.entries, after, func(e Entry, position uint64) int { return cmp.Compare(e.Position, position) })
	if found {
		at++
	}
	now := m.records.Now()
	return slices.DeleteFunc(slices.Clone(known.entries[at:]), func(e Entry) bool { return !e.expires.IsZero() && !now.Before(e.expires) }), nil
}

func (l *lists) get(key listKey) *list {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all[key]
}

func (l *lists) set(key listKey, read *list) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all[key] = read
	time.AfterFunc(listAge, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.all[key] == read {
			delete(l.all, key)
		}
	})
}

// awaitList returns a list that is read after the call. Callers share a read until it gets the slot.
func (m *Manager) awaitList(ctx context.Context, key listKey, now time.Time) (*list, error) {
	l, leader := m.lists.queued.Join(key, singleflight.Cutoff{}, func() *list {
		return &list{Call: singleflight.Begin(now)}
	})
	read := func() {
		m.lists.slot <- struct{}{}
		defer func() { <-m.lists.slot }()
		m.lists.queued.Remove(key, l)
		l.Finish(m.readList(tracing.Continue(m.life, ctx), key, l))
	}
	if leader && !m.tasks.Go(read) {
		read() // fails at once, because m.life has ended
	}
	defer tracing.WaitFor(ctx, tracing.Store).End()
	if err := l.Wait(ctx); err != nil {
		return nil, fmt.Errorf("%w: listing keys: %w", store.ErrUnavailable, err)
	}
	return l, l.Err()
}

func (m *Manager) readList(ctx context.Context, key listKey, l *list) error {
	ctx, cancel := context.WithTimeout(ctx, listAge)
	defer cancel()
	err := m.visit(ctx, key.database, func(_ proto.Key, v *Value) error {
		sum := sha256.Sum256([]byte(v.Name))
		entry := Entry{Position: binary.BigEndian.Uint64(sum[:]) | 1, Name: v.Name, Type: v.Type}
		if !v.Expires.IsZero() {
			entry.expires = v.Expires.Add(v.Slack)
		}
		l.entries = append(l.entries, entry)
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(l.entries, func(a, b Entry) int { return cmp.Compare(a.Position, b.Position) })
	m.lists.set(key, l)
	return nil
}

// visit calls f for each live value of a database.
func (m *Manager) visit(ctx context.Context, database int, f func(proto.Key, *Value) error) error {
	now := m.records.Now()
	flushed, err := m.flushed(ctx, now, database)
	if err != nil {
		return err
	}
	return store.List(ctx, m.records.Store, m.key(strconv.Itoa(database)+"/"), func(key proto.Key, record store.Record) error {
		read, err := proto.DecodeValue(record.Value)
		if err != nil { // klatch store check shows damaged records
			return nil
		}
		if v := (&revision{record: read}).value(now, flushed); v != nil {
			return f(key, v)
		}
		return nil
	})
}

// Flush deletes all keys of a database. It takes the same short time for any number of keys: it writes a version, and all values with a
// lower version count as deleted. If the store can list its records, they are removed afterwards.
func (m *Manager) Flush(ctx context.Context, database int) error {
	if err := m.setFlushed(ctx, database, m.records.Clock.Next(0)); err != nil {
		return err
	}
	m.tasks.Go(func() { m.sweep(database) })
	return nil
}

// sweepTimeout limits how long a node removes the records of a database that was flushed.
const sweepTimeout = 10 * time.Minute

// sweep removes the records that Flush has made dead. What it does not remove costs only space.
func (m *Manager) sweep(database int) {
	ctx, cancel := context.WithTimeout(m.life, sweepTimeout)
	defer cancel()
	flushed, err := m.flushed(ctx, m.records.Now(), database)
	if err != nil {
		return
	}
	dead := map[proto.Key]store.CAS{}
	_ = store.List(ctx, m.records.Store, m.key(strconv.Itoa(database)+"/"), func(key proto.Key, record store.Record) error {
		if read, err := proto.DecodeValue(record.Value); err == nil && read.Version <= flushed {
			dead[key] = record.CAS
		}
		return nil
	})
	for key, cas := range dead {
		if err := m.records.Store.Delete(ctx, key, cas); errors.Is(err, store.ErrUnavailable) {
			return
		}
	}
}

// flushDatabase has a value for each database: the version that Flush has written. No client can select it.
const flushDatabase = -2

func (m *Manager) setFlushed(ctx context.Context, database int, version proto.Version) error {
	return m.Do(ctx, func(u *Txn) error {
		name := fmt.Append(nil, database)
		if old, err := u.Get(flushDatabase, name); err != nil || old != nil && flushVersion(old) >= version {
			return err
		}
		return u.Set(flushDatabase, name, &Value{Type: proto.StringValue, Members: [][]byte{binary.BigEndian.AppendUint64(nil, uint64(version))}})
	})
}

func flushVersion(v *Value) proto.Version {
	return proto.Version(binary.BigEndian.Uint64(v.Members[0]))
}

// MaxDatabases is how many databases clients can select, as in Redis.
const MaxDatabases = 16

// flushIDs are the ids of the records with the versions of the last Flush. They are made once, because each read needs one.
var flushIDs = func() (ids [MaxDatabases]string) {
	for i := range ids {
		ids[i] = string(recordID(nil, flushDatabase, strconv.AppendInt(nil, int64(i), 10)))
	}
	return ids
}()

// flushed returns the version that the last Flush has written, or zero.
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
	if entry.Value.record.Type == 0 {
		return 0, nil
	}
	return flushVersion(entry.Value.record), nil
}
