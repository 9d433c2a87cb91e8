package keyspace

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"klatch/proto"
	"klatch/store"
)

// The store commits a multi-key write atomically, but caches are invalidated key by key, so a reader could combine a
// new value from the store with a stale one from memory. To prevent such torn reads, each record carries the version of
// its last multi-key write. A transaction that sees a recent one is rerun on a snapshot of all its keys.

// multiKeyAge is how long after a write some node may still serve an older cache entry: up to five seconds for the
// write, three for its invalidation, and two of clock skew.
const multiKeyAge = 10 * time.Second

// snapshot is a point-in-time view of some records. A missing record maps to nil.
type snapshot map[proto.Key]*cacheEntry

// MultiKey enables atomic visibility: transactions that call it see either all or none of each other's writes.
func (u *Txn) MultiKey() { u.multiKey = true }

// needsSnapshot reports whether the transaction may have seen only part of a multi-key write, or a write from
// after its Time.
func (u *Txn) needsSnapshot() bool {
	if u.timed && slices.ContainsFunc(u.order, u.mayBeLater) {
		return true
	}
	if !u.multiKey || len(u.order) < 2 || u.checkedByStore() {
		return false
	}
	var recent, outside bool
	for _, v := range u.order {
		_, inside := u.snapshot[v.key]
		outside = outside || !inside
		recent = recent || u.mayBeTorn(v)
	}
	return recent && outside
}

// mayBeLater reports whether v may have been written after Now, which follows the snapshot.
func (u *Txn) mayBeLater(v *usedValue) bool {
	_, inside := u.snapshot[v.key]
	return !inside && v.base != nil && v.base.Value.record.Version >= proto.VersionAt(u.Now)
}

// mayBeTorn reports whether v has had a multi-key write whose other keys the transaction may see unchanged.
func (u *Txn) mayBeTorn(v *usedValue) bool {
	return v.base != nil && u.Now.Sub(v.base.Value.record.MultiKey.Time()) < multiKeyAge
}

// snapshotKeys returns the keys used by the transaction plus those in its snapshot. The set only grows, so a script
// whose keys depend on the values it reads cannot oscillate between two snapshots.
func (u *Txn) snapshotKeys() []proto.Key {
	keys := slices.Collect(maps.Keys(u.snapshot))
	for _, v := range u.order {
		if _, inside := u.snapshot[v.key]; !inside {
			keys = append(keys, v.key)
		}
	}
	return keys
}

// readSnapshot loads a store snapshot of keys for the transaction to read from.
func (u *Txn) readSnapshot(keys []proto.Key) error {
	if len(keys) == 0 {
		return nil
	}
	entries, err := u.readRecords(keys)
	if err != nil {
		return fmt.Errorf("reading %d values: %w", len(keys), err)
	}
	u.snapshot = make(snapshot, len(keys))
	for i, key := range keys {
		if entries[i].CAS == store.Absent {
			entries[i] = nil // a write that creates a record must have no base, or it is not resent when ambiguous
		} else if isPage(key) {
			u.notePage(key, entries[i]) // it is retained even if it is never used
		}
		u.snapshot[key] = entries[i]
	}
	return nil
}

// checkedByStore reports whether the commit would fail if any of the transaction's values were stale.
func (u *Txn) checkedByStore() bool {
	unchecked := func(v *usedValue) bool { return !v.written && !v.isCondition() }
	return u.writes() && !slices.ContainsFunc(u.order, unchecked)
}
