package keyspace

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Txn is an optimistic transaction over values, committed atomically. It is not safe for concurrent use, and is invalid
// once the function it was passed to has returned.
type Txn struct {
	// Now is the time by which the transaction's keys expire. Each attempt has its own.
	Now time.Time

	ctx        context.Context
	manager    *Manager
	held       *budget.Reservation // for the largest record read
	level      record.Level
	snapshot   snapshot // see needsSnapshot
	used       map[txnKey]*usedValue
	order      []*usedValue // in order of first use
	bytes      int          // total size of the values to be written
	keyBytes   int          // see KeyBytes
	read       int          // total size of the records read
	largest    int          // size of the largest record read
	multiKey   bool         // see MultiKey
	writing    bool         // see Writing
	effects    []func()     // see AfterCommit
	writer     bool         // Writing was called with true
	afterWrite bool         // likewise, by the current request of the batch

	events  Events       // of all the values used
	deleted []*usedValue // see EndCommand

	began     time.Time // see Time
	timed     bool      // Time was called
	inherited int       // the records of the earlier requests in the batch

	inheritedBytes int // the part of bytes that earlier requests of the batch write

	prefetcher *prefetcher // shared by the runs of an attempt

	paging
}

// txnKey identifies a value within a transaction.
type txnKey struct {
	database int
	name     string
}

// usedValue is a value in a transaction's read or write set.
type usedValue struct {
	txnKey
	key     proto.Key
	base    *cacheEntry // nil if there is no record
	now     *Value      // including uncommitted changes; nil if absent
	written bool
	bytes   int // its contribution to Txn.bytes
	flushed proto.Version
	events  Events // the setting when the value was read
	checked bool   // the commit requires this value to be neither changed nor flushed
	assumed bool   // base is a guess that only the commit checks; see Put
	deleted bool   // by this transaction, which may have set it again
	decides bool   // used by a write command; see Writing
	ordered bool   // used after a write command; see Writing
	inDoubt bool   // base has expired by only some clocks, so it can be replaced or deleted, but not read
	fresh   bool   // base was read from the store by this attempt
	copied  bool   // now has the tree of another key, so the commit writes all of its pages
}

// isCondition reports whether the store must confirm that the value is unchanged.
func (v *usedValue) isCondition() bool { return v.checked || v.ordered }

// Get returns the value of a key, including the transaction's own writes, or nil if it does not exist.
func (u *Txn) Get(database int, name []byte) (*Value, error) {
	v, err := u.use(database, name)
	if err != nil {
		return nil, err
	}
	if v.inDoubt && !v.written {
		return nil, record.ErrClockSkew
	}
	return v.now, nil
}

// Delete deletes a key, and reports whether it existed. Unlike a Get, it works whatever the clocks say.
func (u *Txn) Delete(database int, name []byte) (existed bool, err error) {
	v, err := u.use(database, name)
	if err != nil || v.now == nil {
		return false, err
	}
	return true, u.set(database, name, nil)
}

// Set sets the value of a key, or deletes the key if value is nil. It retains the slices in value, which must not be
// modified afterwards. To move a value, delete its old key first, or it counts as a copy towards the size limit.
func (u *Txn) Set(database int, name []byte, value *Value) error {
	if draft := treeHeaderOf(value).draft; draft != 0 {
		if v := u.used[txnKey{database, string(name)}]; v == nil || treeHeaderOf(v.now).draft != draft {
			u.epochs++ // two keys may now share the draft
		}
	}
	return u.set(database, name, value)
}

func (u *Txn) set(database int, name []byte, value *Value) error {
	v, err := u.use(database, name)
	if err != nil {
		return err
	}
	if value != nil && u.manager.tooLarge(name, value) {
		return fmt.Errorf("%w: at most %d bytes are allowed", ErrTooLarge, u.manager.opts.MaxBytes)
	}
	if tree := treeHeaderOf(value).tree; tree != treeHeaderOf(v.now).tree {
		v.copied = tree != 0 && u.holdsOriginal(tree)
	}
	switch {
	case value == nil && v.now == nil:
	case value == nil:
		u.noteDelete(v)
		v.now = nil
		v.written = true
	default:
		v.now = value
		v.written = true
	}
	return u.weigh(v)
}

func (m *Manager) tooLarge(name []byte, value *Value) bool {
	return max(len(name), Size(value)) > m.opts.MaxBytes
}

// weigh accounts for the size of a modified value. It fails as soon as the transaction exceeds the store's limit, so
// that a script cannot exhaust memory.
func (u *Txn) weigh(v *usedValue) error {
	u.bytes, v.bytes = u.bytes-v.bytes, 0
	if v.written && v.now != nil {
		v.bytes = len(v.name) + u.addedBytes(v)
	}
	u.bytes += v.bytes
	if u.bytes > store.MaxValueBytes {
		return fmt.Errorf("%w: one transaction may write %d bytes", store.ErrTooLarge, store.MaxValueBytes)
	}
	return nil
}

// Changed reports whether the transaction has modified a key. Several clients may share a transaction.
func (u *Txn) Changed(database int, name []byte) bool {
	v := u.used[txnKey{database, string(name)}]
	return v != nil && v.written
}

// Version returns the stored version of a key that the transaction has used. A missing key has that of its tombstone,
// or zero.
func (u *Txn) Version(database int, name []byte) proto.Version {
	if v := u.used[txnKey{database, string(name)}]; v != nil && v.base != nil {
		return v.base.Value.record.Version
	}
	return 0
}

// Put is a blind Set, for callers that do not need the old value. Instead of reading the store, it assumes that a
// cache entry of any age is current, and that a record without one does not exist. If it is wrong, the commit conflicts
// and Do retries. The new version and the quota charge thus always follow from the stored record.
func (u *Txn) Put(database int, name []byte, value *Value) error {
	key := txnKey{database, string(name)}
	if u.used[key] != nil || u.level != record.Session || u.manager.tooLarge(name, value) {
		return u.Set(database, name, value)
	}
	h, err := u.header(database)
	if err != nil {
		return err
	}
	v := &usedValue{
		txnKey: key, key: u.manager.keyOf(database, name), flushed: h.flushed, events: h.events,
		now: value, written: true, assumed: true, copied: value != nil && value.Paged,
	}
	if entry, ok := u.manager.table.Peek(v.key); ok && entry.CAS != store.Absent {
		v.base = entry
	}
	u.add(v)
	return u.weigh(v)
}

// Size returns the combined size of the members of v in bytes, including those in pages.
func Size(v *Value) int {
	if v.Paged {
		return int(treeHeaderOf(v).size)
	}
	return totalBytes(v.Members)
}

func (u *Txn) use(database int, name []byte) (*usedValue, error) {
	if v := u.used[txnKey{database, string(name)}]; v != nil {
		v.decides = v.decides || u.writing
		v.ordered = v.ordered || u.afterWrite
		return v, nil
	}
	m := u.manager
	h, err := u.header(database)
	if err != nil {
		return nil, err
	}
	key := m.keyOf(database, name)
	base, fresh, err := u.readBase(m.inLane(u.ctx, database, name), key)
	if err != nil {
		return nil, err
	}
	noteRead(base, u.Now)
	m.noteExpired(key.ID, base, u.Now, h)
	v := &usedValue{
		txnKey: txnKey{database, string(name)}, key: key, base: base, now: valueOf(base, u.Now, h.flushed),
		flushed: h.flushed, events: h.events, decides: u.writing, ordered: u.afterWrite, fresh: fresh,
	}
	if m.checkDeadline(base, u.Now, h.flushed) != nil {
		v.now = &base.Value.record
		v.inDoubt = true
	}
	u.add(v)
	return v, nil
}

// readRecord is like Manager.read, but first reserves memory.
func (u *Txn) readRecord(ctx context.Context, key proto.Key, want record.Want) (*cacheEntry, error) {
	if err := u.manager.records.Reserve(ctx, u.held, key); err != nil {
		return nil, err
	}
	return u.manager.read(ctx, key.ID, want)
}

// readRecords reserves memory, and reads several records from the store.
func (u *Txn) readRecords(keys []proto.Key) ([]*cacheEntry, error) {
	if err := u.manager.records.Reserve(u.ctx, u.held, keys...); err != nil {
		return nil, err
	}
	return u.manager.table.GetMany(u.ctx, keys)
}

func (u *Txn) add(v *usedValue) {
	if v.base != nil {
		u.read += v.base.Value.size
		u.largest = max(u.largest, v.base.Value.size)
	}
	u.used[v.txnKey] = v
	u.events |= v.events
	u.order = append(u.order, v)
	u.keyBytes += usedValueBytes + len(v.name) + len(v.key.ID)
}

// usedValueBytes is the approximate size of a usedValue and its entries in a transaction.
const usedValueBytes = 256

// KeyBytes estimates the memory needed to track the keys that the transaction has used, without their values.
func (u *Txn) KeyBytes() int { return u.keyBytes }

// Written returns the size in bytes of the values that the commit will encode.
func (u *Txn) Written() int { return u.bytes - u.inheritedBytes }

// Retained returns the size in bytes of the records that the transaction has read, which it keeps in memory. The
// largest is not counted, so the result is zero for a single key.
func (u *Txn) Retained() int { return u.read - u.largest }

// Full reports whether the transaction is so large that the next command should start a new one.
func (u *Txn) Full() bool { return len(u.order)+u.draftNodes-u.inherited > store.PortableChanges/2 }

// nextRequest resets what each request in a batch has for itself.
func (u *Txn) nextRequest() {
	u.began = u.manager.records.Now()
	u.inheritedBytes = u.bytes
	u.inherited = len(u.order) + u.draftNodes
	u.keyBytes, u.read, u.largest = 0, 0, 0
	u.writing = false
	u.afterWrite = false
}

// Time returns the time for a client to see. The transaction then runs again if it uses a value that was written later.
func (u *Txn) Time() time.Time {
	u.timed = true
	return u.began
}

// Isolate makes the commit conditional on every value read so far; by default only written values are checked. Call it
// after a command that reads one key to write another, and after MULTI and scripts. It implies MultiKey.
func (u *Txn) Isolate() {
	u.MultiKey()
	for _, v := range u.order {
		v.checked = true
	}
}

// writes reports whether the transaction has anything to commit.
func (u *Txn) writes() bool {
	return slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written })
}

// Deleted reports whether the key was deleted and has not been set since. It is false for an expired key.
func (u *Txn) Deleted(database int, name []byte) (bool, error) {
	v, err := u.use(database, name)
	if err != nil {
		return false, err
	}
	if v.now != nil || v.written || v.base == nil {
		return v.now == nil, nil
	}
	old := &v.base.Value.record // the tombstone of an expired value keeps its deadline
	return old.Type == 0 && old.Expires.IsZero() || old.flushedBy(v.flushed), nil
}

// stage adds the buffered writes to tx and reports whether there are any.
func (u *Txn) stage(tx *record.Txn) (wrote bool) {
	if !u.writes() {
		return false
	}
	for _, v := range u.order {
		switch {
		case v.written:
			write := v.write(u.manager, u.Now, u.multiKey && len(u.order) > 1)
			record.Stage(tx, u.manager.table, write)
			wrote = true
		case v.isCondition():
			tx.Require(record.Unchanged(v.key, v.base))
		}
	}
	return wrote
}

// write returns the write that replaces the old record with the new value or a tombstone.
func (v *usedValue) write(m *Manager, now time.Time, multiKey bool) record.Write[*revision] {
	made := &revision{}
	next := &made.record
	if v.base != nil {
		*next = v.base.Value.record // its slices are replaced below, never modified
	}
	value := cmp.Or(v.now, &Value{}) // a tombstone is empty
	next.Name = v.name
	next.Type = value.Type
	next.Members = value.Members
	next.Paged = value.Paged
	if next.Type == 0 {
		next.Name = ""
	}
	next.Expires = value.Expires
	next.Epoch = v.flushed
	next.Stamp(m.records.Clock.Next(max(next.Version, v.flushed)), m.records.Writer)
	if multiKey {
		next.MultiKey = next.Version
	}
	ttl := store.Forever
	if next.Type == 0 || !next.Expires.IsZero() {
		ttl = m.records.Retention(next.Expires, next.Version)
	}
	encoded := next.Encode()
	return record.Write[*revision]{
		Key: v.key, Base: v.base, Value: made.seal(encoded), Encoded: encoded, TTL: ttl,
		Durability:    v.durability(next, now),
		Notifications: []proto.Notification{proto.Invalidate{Key: v.key, Version: next.Version}},
		Charge:        v.charge(m, now),
	}
}

// durability returns the durability of the write that stores next.
func (v *usedValue) durability(next *Value, now time.Time) store.Durability {
	if v.base == nil || v.database < 0 {
		return store.Durable
	}
	old := &v.base.Value.record
	if v.deleted || !plain(old) || !plain(next) || old.flushedBy(v.flushed) || v.base.Value.Expired(now) {
		return store.Durable
	}
	return store.UpdateDurability(old.Expires, next.Expires)
}

// plain reports whether a record holds a whole value.
func plain(r *Value) bool { return r.Type != 0 && !r.Paged }
