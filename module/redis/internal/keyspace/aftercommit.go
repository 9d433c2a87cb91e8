package keyspace

import (
	"errors"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/proto"
	"klatch/store"
)

// AfterCommit runs f once, after the transaction has committed and the peers have confirmed its invalidations. It does
// not run if the transaction fails. The functions run in order before Do returns, possibly on another goroutine.
// bytes is the memory that f retains, and counts towards KeyBytes.
func (u *Txn) AfterCommit(bytes int, f func()) {
	u.effects = append(u.effects, f)
	u.keyBytes += usedValueBytes + bytes
}

// committed notifies the local clients and the peers of a transaction that has committed.
func (u *Txn) committed(invalidations []proto.Notification) {
	if len(invalidations) > 0 {
		u.reportWrites()
		u.manager.records.Propagate(true)
		u.publishExpiries()
	}
	for _, effect := range u.effects {
		effect()
	}
}

// failed notifies the local clients of the writes of a failed transaction, unless they were certainly not applied.
func (m *Manager) failed(err error, invalidations []proto.Notification) {
	if quota.Refused(err) || errors.Is(err, store.ErrConflict) {
		return
	}
	for _, n := range invalidations {
		m.changed(n.(proto.Invalidate).Key)
	}
}

// unpublished is called when a write with messages or events has failed. If it may have been applied, they are lost.
func (m *Manager) unpublished(err error) {
	if errors.Is(err, record.ErrOutcomeUnknown) && m.opts.PublishGap != nil {
		m.opts.PublishGap(m.opts.Tenant)
	}
}
