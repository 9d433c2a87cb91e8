package keyspace

import (
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/store"
)

// Writing says whether the calls that follow belong to a write command. A cache entry cannot prove that such a command has nothing
// to do, or that it must fail. So each value that it uses and leaves unchanged is validated against the store before Do returns.
// Values that only read commands use may come from memory.
func (u *Txn) Writing(yes bool) { u.writing, u.writer = yes, u.writer || yes }

// cached reports whether a read of the record would come from memory.
func (m *Manager) cached(id string, now time.Time) bool { return m.table.Usable(m.key(id), now) }

// validate returns store.ErrConflict if a write command has relied on a stale value that the commit does not compare with the
// store. The barrier must be from before the first read of the unit.
func (u *Txn) validate(barrier store.Barrier) error {
	if !u.writer {
		return nil
	}
	writes := slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written })
	var flushChecked [MaxDatabases]bool
	for _, v := range u.order {
		if v.written || !v.decides && !v.checked {
			continue
		}
		if !v.fresh && !(v.checked && writes) {
			if err := u.reread(v); err != nil {
				return err
			}
		}
		if v.now != nil && v.database >= 0 && !flushChecked[v.database] { // a Flush deletes a value without changing its record
			flushChecked[v.database] = true
			if err := u.rereadFlush(v); err != nil {
				return err
			}
		}
	}
	if writes || len(u.order) == 0 {
		return nil
	}
	return record.AwaitDurable(u.ctx, barrier)
}

// reread returns store.ErrConflict if the store has another revision of the value than the unit has used.
func (u *Txn) reread(v *usedValue) error {
	latest, err := u.manager.read(u.ctx, v.key.ID, record.Want{Level: record.Latest})
	switch {
	case err != nil:
		return err
	case latest == nil && v.base == nil:
		return nil
	case latest == nil || v.base == nil || latest.CAS != v.base.CAS:
		return store.ErrConflict
	}
	latest.Value.touched.CompareAndSwap(nil, v.base.Value.touched.Load())
	v.base = latest // it has replaced the cache entry
	return nil
}

// rereadFlush returns store.ErrConflict if the database of the value was flushed since the unit has looked.
func (u *Txn) rereadFlush(v *usedValue) error {
	latest, err := u.manager.read(u.ctx, flushIDs[v.database], record.Want{Level: record.Latest})
	if latest != nil && latest.Value.record.Type != 0 && flushVersion(latest.Value.record) > v.flushed {
		return store.ErrConflict
	}
	return err
}
