package keyspace

import (
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// Writing marks the following calls as part of a write command, or not. A cache entry cannot prove that a write is a
// no-op or must fail, so every value that such a command uses without modifying is validated against the store before
// Do returns.
//
// So is every value that a later command reads. The write takes effect only at the commit, so that read would otherwise
// overtake it: the pipelines "SET a 1; GET b" and "SET b 1; GET a" could both find nothing.
func (u *Txn) Writing(yes bool) {
	u.writing = yes
	u.writer = u.writer || yes
	u.afterWrite = u.afterWrite || yes
}

// validate covers the values that write commands have used without modifying them. It makes them conditions of the
// commit or, if there is nothing to commit, returns store.ErrConflict if one is stale. barrier must predate the
// transaction's first read.
func (u *Txn) validate(barrier store.Barrier) error {
	if !u.writer || len(u.order) == 0 {
		return nil
	}
	for _, v := range u.order {
		v.checked = v.checked || v.decides
		// An expired value is deleted, or a write in flight could still extend its life.
		v.written = v.written || v.checked && !v.inDoubt && hasExpired(v.base, u.Now, v.flushed)
	}
	writes := u.writes()
	if err := u.reread(!writes && !u.readAtomically()); err != nil || writes {
		return err
	}
	return record.AwaitDurable(u.ctx, barrier)
}

// readAtomically reports whether this attempt has read all its values from the store, in one operation.
func (u *Txn) readAtomically() bool {
	for _, v := range u.order {
		if _, inside := u.snapshot[v.key]; !inside {
			return v.fresh && len(u.order) == 1
		}
	}
	return true
}

// reread returns store.ErrConflict if a value that is checked but not written has been flushed or, if records is set,
// has another revision. It reads the store at most once.
func (u *Txn) reread(records bool) error {
	var keys []proto.Key
	for _, v := range u.order {
		if !v.isCondition() || v.written {
			continue
		}
		if records {
			keys = append(keys, v.key)
		}
		if v.checked && v.now != nil && v.database >= 0 { // a flush deletes a value without changing its record
			keys = append(keys, u.manager.key(flushIDs[v.database]))
		}
	}
	if len(keys) == 0 {
		return nil
	}
	latest := Txn{ctx: u.ctx, manager: u.manager, held: u.held}
	if err := latest.readSnapshot(distinct(keys)); err != nil {
		return err
	}
	for _, v := range u.order {
		noteRead(latest.snapshot[v.key], u.Now) // it has replaced the cache entry
		if latest.contradicts(v) {
			return store.ErrConflict
		}
	}
	return nil
}

// contradicts reports whether the snapshot shows that a value of another transaction is stale.
func (u *Txn) contradicts(v *usedValue) bool {
	entry, inside := u.snapshot[v.key]
	if inside && entry != v.base && (entry == nil || v.base == nil || entry.CAS != v.base.CAS) {
		return true
	}
	if v.database < 0 {
		return false
	}
	header := u.snapshot[u.manager.key(flushIDs[v.database])]
	return header != nil && flushVersion(&header.Value.record) > v.flushed
}
