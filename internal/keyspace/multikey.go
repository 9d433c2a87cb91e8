package keyspace

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// The store commits a multi-key write atomically, but a node learns of its values one by one, so a reader could combine
// a new value from the store with an old one from memory. To prevent this, each record names its last multi-key write.
// A unit that finds a recent one runs again, on a snapshot of all its keys.

// multiKeyAge is the age of a write after which no node uses an older copy. A write takes five seconds at most, its news three, and clocks
// differ by two.
const multiKeyAge = 10 * time.Second

// snapshot holds records that the store had at one moment. A key without a record maps to nil.
type snapshot map[proto.Key]*record.Entry[*revision]

// Join says that the values of the unit belong together. Units that call Join see all changes of each other or none.
func (u *Txn) MultiKey() { u.multiKey = true }

// needsSnapshot reports whether the unit may have seen only a part of a multi-key write.
func (u *Txn) needsSnapshot() bool {
	if !u.multiKey || len(u.order) < 2 || u.checkedByStore() {
		return false
	}
	var recent, outside bool
	for _, v := range u.order {
		_, inside := u.snapshot[v.key]
		outside = outside || !inside
		recent = recent || v.base != nil && u.Now.Sub(v.base.Value.record.MultiKey.Time()) < multiKeyAge
	}
	return recent && outside
}

// snapshotKeys returns the keys that the unit has used, and those of its snapshot. The set only grows, so a script
// whose keys depend on the values that it reads does not alternate between two snapshots.
func (u *Txn) snapshotKeys() []proto.Key {
	keys := slices.Collect(maps.Keys(u.snapshot))
	for _, v := range u.order {
		if _, inside := u.snapshot[v.key]; !inside {
			keys = append(keys, v.key)
		}
	}
	return keys
}

// readSnapshot makes the unit read these keys from one snapshot of the store.
func (u *Txn) readSnapshot(keys []proto.Key) error {
	if len(keys) == 0 {
		return nil
	}
	entries, err := u.manager.table.GetMany(u.ctx, keys)
	if err != nil {
		return fmt.Errorf("reading %d values: %w", len(keys), err)
	}
	u.snapshot = make(snapshot, len(keys))
	for i, key := range keys {
		if entries[i].CAS == store.Absent {
			entries[i] = nil // a write that creates a record must have no base, or it is not resent when ambiguous
		}
		u.snapshot[key] = entries[i]
	}
	return nil
}

// checkedByStore reports whether the commit fails if any value of the unit is old.
func (u *Txn) checkedByStore() bool {
	return slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written }) &&
		!slices.ContainsFunc(u.order, func(v *usedValue) bool { return !v.written && !v.checked })
}
