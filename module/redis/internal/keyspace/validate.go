package keyspace

import (
	"klatch/internal/record"
	"klatch/store"
)

// Writing marks the following calls as part of a write command, or not. A cache entry cannot prove that a write is a
// no-op or must fail, so every value that such a command uses without modifying is validated against the store before
// Do returns. Values used only by read commands may come from the cache.
func (u *Txn) Writing(yes bool) { u.writing, u.writer = yes, u.writer || yes }

// validate returns store.ErrConflict if a write command relied on a stale value that the commit does not check. barrier
// must predate the transaction's first read.
func (u *Txn) validate(barrier store.Barrier) error {
	if !u.writer {
		return nil
	}
	writes := u.writes()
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
		// A Flush deletes a value without changing its record.
		if v.now != nil && v.database >= 0 && !flushChecked[v.database] {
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

// reread returns store.ErrConflict if the stored revision differs from the one the transaction used.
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
	noteRead(latest, u.Now)
	v.base = latest // it replaced the cache entry
	return nil
}

// rereadFlush returns store.ErrConflict if the value's database was flushed after the transaction read it.
func (u *Txn) rereadFlush(v *usedValue) error {
	latest, err := u.manager.read(u.ctx, flushIDs[v.database], record.Want{Level: record.Latest})
	if latest != nil && flushVersion(&latest.Value.record) > v.flushed {
		return store.ErrConflict
	}
	return err
}
