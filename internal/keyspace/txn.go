package keyspace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Txn is a unit of work: it reads and writes values, and the store gets all changes in one step. A Txn must not be used by several
// goroutines, or after the function that got it has returned.
type Txn struct {
	// Now is the time of the unit. All its commands see the same time, and it does not change when the unit runs again.
	Now time.Time

	ctx      context.Context
	manager  *Manager
	level    record.Level
	snapshot snapshot // see needsSnapshot
	used     map[txnKey]*usedValue
	order    []*usedValue // in the order of their first use
	bytes    int          // of the values that it will write
	multiKey bool         // see Join
	writing  bool         // see Writing
	writer   bool         // Writing was called with true
}

// txnKey names a value in a unit.
type txnKey struct {
	database int
	name     string
}

// usedValue is a value that a unit has read or written.
type usedValue struct {
	txnKey
	key     proto.Key
	base    *record.Entry[*revision] // nil if there is no record
	now     *Value                   // with the changes of the unit; nil if there is no value
	written bool
	bytes   int  // its part of Txn.bytes
	touched bool // a client has moved the deadline
	flushed proto.Version
	checked bool // the changes of the unit are only right if this value has not changed
	assumed bool // the unit has not read the record: see Put
	release bool // see Release
	decides bool // a write command has used the value: see Writing
	fresh   bool // base was read from the store by this attempt
}

// Get returns the value of a key, with the changes that the unit has made before. It returns nil if there is no value.
func (u *Txn) Get(database int, name []byte) (*Value, error) {
	v, err := u.use(database, name)
	if err != nil {
		return nil, err
	}
	return v.now, nil
}

// Set gives a key a new value. If value is nil, Set deletes the key. The unit keeps the slices of value, so do not change them later.
func (u *Txn) Set(database int, name []byte, value *Value) error {
	v, err := u.use(database, name)
	switch {
	case err != nil:
		return err
	case value == nil && v.now == nil:
	case value != nil && size(value) > u.manager.opts.MaxBytes:
		return fmt.Errorf("%w: at most %d bytes are allowed", ErrTooLarge, u.manager.opts.MaxBytes)
	case value != nil && v.now != nil && v.base != nil && movesDeadline(v.now, value, u.Now):
		v.touched = true
		record := v.base.Value.record
		v.now, v.written = value, v.written || value.Expires.After(record.Expires.Add(record.Slack))
	default:
		v.now, v.written, v.touched = value, true, false
	}
	return u.weigh(v)
}

// weigh counts a changed value. It returns an error as soon as the store would refuse the unit, so that no script fills the memory.
func (u *Txn) weigh(v *usedValue) error {
	u.bytes, v.bytes = u.bytes-v.bytes, 0
	if v.written && v.now != nil {
		v.bytes = size(v.now)
	}
	if u.bytes += v.bytes; u.bytes > store.MaxValueBytes {
		return fmt.Errorf("%w: one step may write %d bytes", store.ErrTooLarge, store.MaxValueBytes)
	}
	return nil
}

// Changed reports whether the unit has changed a key. Work of several clients may share a unit.
func (u *Txn) Changed(database int, name []byte) bool {
	v := u.used[txnKey{database, string(name)}]
	return v != nil && v.written
}

// Put is like Set for a caller that does not need the old value. If this node has no copy of the record, Put does not read the store, but
// expects that there is no record. If there is one, the write meets a conflict, and Do calls work again.
func (u *Txn) Put(database int, name []byte, value *Value) error {
	key := txnKey{database, string(name)}
	if u.used[key] != nil || u.level != record.Session || size(value) > u.manager.opts.MaxBytes {
		return u.Set(database, name, value)
	}
	rec := u.manager.key(string(recordID(nil, database, name)))
	if _, known := u.manager.table.Peek(rec); known {
		return u.Set(database, name, value)
	}
	flushed, err := u.manager.flushed(u.ctx, u.Now, database)
	if err != nil {
		return err
	}
	v := &usedValue{txnKey: key, key: rec, flushed: flushed, now: value, written: true, assumed: true}
	u.add(v)
	return u.weigh(v)
}

// Release deletes a lock. If it has a deadline, and the store loses power before the next write, it is there again until its deadline. So
// the release need not wait for the disk. Release deletes other values as Set does.
func (u *Txn) Release(database int, name []byte) error {
	v, err := u.use(database, name)
	if err == nil && v.now != nil {
		v.now, v.written, v.touched, v.release = nil, true, false, true
	}
	return err
}

func size(v *Value) (bytes int) {
	for _, part := range v.Members {
		bytes += len(part)
	}
	return bytes
}

func (u *Txn) use(database int, name []byte) (*usedValue, error) {
	if v := u.used[txnKey{database, string(name)}]; v != nil {
		v.decides = v.decides || u.writing
		return v, nil
	}
	flushed, err := u.manager.flushed(u.ctx, u.Now, database)
	if err != nil {
		return nil, err
	}
	id := string(recordID(nil, database, name))
	want := record.Want{Level: u.level, Arrived: u.Now}
	if u.manager.mode(name) == Latest || u.writing && !u.manager.cached(id, u.Now) {
		want.Level = record.Latest
	}
	base, ok := u.snapshot[u.manager.key(id)]
	if !ok {
		if base, err = u.manager.read(u.ctx, id, want); err != nil {
			return nil, err
		}
	}
	v := &usedValue{txnKey: txnKey{database, string(name)}, key: u.manager.key(id), base: base, flushed: flushed}
	v.decides, v.fresh = u.writing, want.Level == record.Latest
	if base != nil {
		v.now = base.Value.value(u.Now, flushed)
	}
	u.add(v)
	return v, nil
}

func (u *Txn) add(v *usedValue) {
	u.used[v.txnKey] = v
	u.order = append(u.order, v)
}

// Full reports whether the unit has used so many values that the next command should begin a new one.
func (u *Txn) Full() bool { return len(u.order) > store.PortableChanges/2 }

// Isolate makes the changes of the unit depend on all values that it has read until now. Call it after a command that has read one
// value to write another one, and after MULTI and scripts. Without Isolate, the unit only checks the values that it writes.
// Isolate includes Join.
func (u *Txn) Isolate() {
	u.MultiKey()
	for _, v := range u.order {
		v.checked = true
	}
}

// Do calls work, and then writes all changes in one step. If another client has changed one of the values in the meantime, it calls
// work again. So work must change nothing but the unit, or undo its other changes at its begin. If work returns an error, Do writes
// nothing and returns this error.
//
// When Do returns, the other nodes have dropped their old copies, so the next request of the client finds the changes on any node. Do
// waits for them for at most a second. A node that does not answer in this time may use an old copy for up to two seconds more.
func (m *Manager) Do(ctx context.Context, work func(*Txn) error) error {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	return m.run(ctx, proto.Key{}, work)
}

// run is like Do. If the caller has entered the queue of a value, held is its key, and run leaves the queue after the write.
func (m *Manager) run(ctx context.Context, held proto.Key, work func(*Txn) error) error {
	leave := func() {
		if held != (proto.Key{}) {
			m.queues.leave(held)
			held = proto.Key{}
		}
	}
	defer leave()
	var (
		now           = m.records.Now()
		u             *Txn
		keys          []proto.Key  // to read from a snapshot
		wait          func() error // set if the work has been queued behind another write of its key
		invalidations []proto.Notification
	)
	err := m.records.Txn(ctx, func(tx *record.Txn) error {
		u = &Txn{Now: now, ctx: ctx, manager: m, level: tx.Level, used: map[txnKey]*usedValue{}}
		barrier := store.NewBarrier(m.records.Store)
		if err := u.readSnapshot(keys); err != nil {
			return err
		}
		if err := work(u); err != nil {
			if errors.Is(err, ErrTooLarge) && tx.Level != record.Latest {
				return record.ErrStale // the value in the store may be smaller
			}
			return err
		}
		if u.needsSnapshot() {
			keys = u.snapshotKeys()
			return record.ErrStale
		}
		if key, only := u.onlyWrite(); only && held == (proto.Key{}) {
			waiting, first := m.queues.enter(key, work)
			if waiting != nil {
				wait = func() error { return waiting.wait(ctx, m, key) }
				return nil
			}
			if first {
				held = key
			}
		}
		if err := u.validate(barrier); err != nil {
			return err
		}
		invalidations = u.stage(tx)
		return nil
	})
	if err != nil {
		return err
	}
	if wait != nil {
		return wait()
	}
	u.keepTouches()
	leave()
	for _, n := range invalidations {
		m.watchers.notify(n.(proto.Invalidate).Key)
	}
	if u.confirms() {
		m.records.Confirm(ctx, invalidations...)
	}
	return nil
}

// onlyWrite returns the key of the value that the unit writes, if it writes one and depends on no other.
func (u *Txn) onlyWrite() (key proto.Key, only bool) {
	for _, v := range u.order {
		switch {
		case v.written && only, v.checked && !v.written:
			return proto.Key{}, false
		case v.written:
			key, only = v.key, true
		}
	}
	return key, only
}

// confirms reports whether a changed key needs the confirmation of the other nodes.
func (u *Txn) confirms() bool {
	return slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written && u.manager.mode([]byte(v.name)) != Async })
}

// Deleted reports whether a client has deleted the key, and no client has set it since. It is false for a key that has expired.
func (u *Txn) Deleted(database int, name []byte) (bool, error) {
	v, err := u.use(database, name)
	if err != nil {
		return false, err
	}
	return v.now == nil && (v.written || v.base == nil || v.base.Value.record.Type == 0 || v.base.Value.record.Version <= v.flushed), nil
}

// keepTouches keeps the deadlines in memory that the unit has moved without a write.
func (u *Txn) keepTouches() {
	for _, v := range u.order {
		if v.touched && !v.written {
			v.base.Value.touched.Store(v.now)
		}
	}
}

// stage adds the changes of the unit to a transaction, and returns their invalidations.
func (u *Txn) stage(tx *record.Txn) (invalidations []proto.Notification) {
	if !slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written }) {
		return nil
	}
	for _, v := range u.order {
		switch {
		case v.written:
			write := v.write(u.manager, u.Now, u.multiKey && len(u.order) > 1)
			record.Stage(tx, u.manager.table, write)
			invalidations = append(invalidations, write.Notifications...)
		case v.checked:
			tx.Require(record.Unchanged(v.key, v.base))
		}
	}
	return invalidations
}

// write returns the write that puts the changed value, or a tombstone, in the place of the old record.
func (v *usedValue) write(m *Manager, now time.Time, multiKey bool) record.Write[*revision] {
	next := &Value{}
	if v.base != nil {
		next = v.base.Value.record.Clone()
	}
	touched := v.touched || next.Slack > 0 // a session that was touched once will be touched again
	next.Type, next.Expires, next.Slack, next.Lock, next.Members, next.Changes, next.ChangesAfter = 0, time.Time{}, 0, false, nil, nil, 0
	if v.now != nil {
		next.Type, next.Expires, next.Lock, next.Members = v.now.Type, v.now.Expires, v.now.Lock, v.now.Members
		next.Changes, next.ChangesAfter = v.now.Changes, v.now.ChangesAfter
		if ttl := next.Expires.Sub(now); touched && !next.Lock && ttl >= minSlackTTL {
			next.Slack = (ttl / slackPart).Truncate(time.Millisecond)
		}
	}
	next.Name = v.name
	next.Stamp(m.records.Clock.Next(max(next.Version, v.flushed)), m.records.Writer)
	if multiKey {
		next.MultiKey = next.Version
	}
	if next.ChangesAfter == 0 {
		next.ChangesAfter = next.Version
	}
	for i := range next.Changes {
		if next.Changes[i].Version == 0 {
			next.Changes = slices.Clone(next.Changes) // the unit may run again
			for j := range next.Changes[i:] {
				next.Changes[i+j].Version = next.Version
			}
			break
		}
	}
	ttl := store.Forever
	if next.Type == 0 || !next.Expires.IsZero() {
		ttl = m.records.Retention(next.Expires.Add(next.Slack), next.Version)
	}
	encoded := next.Encode()
	volatile := v.release && v.now == nil && v.base != nil && v.base.Value.record.Lock && !v.base.Value.record.Expires.IsZero()
	return record.Write[*revision]{
		Key: v.key, Base: v.base, Value: &revision{record: next, size: len(encoded)}, Encoded: encoded, TTL: ttl,
		Durable: !volatile && (next.Type == 0 || next.Lock), Volatile: volatile,
		Notifications: []proto.Notification{proto.Invalidate{Key: v.key, Version: next.Version}},
	}
}
