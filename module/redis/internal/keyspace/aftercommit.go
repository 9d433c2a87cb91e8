package keyspace

import (
	"errors"

	"klatch/internal/record"
)

// AfterCommit runs f once, after the transaction has committed and the peers have confirmed its invalidations. It does
// not run if the transaction fails. The functions run in order before Do returns, possibly on another goroutine.
// bytes is the memory that f retains, and counts towards KeyBytes.
func (u *Txn) AfterCommit(bytes int, f func()) {
	u.effects = append(u.effects, f)
	u.keyBytes += usedValueBytes + bytes
}

// committed notifies the local clients and the peers of a transaction that has committed.
func (u *Txn) committed(wrote bool) {
	if wrote {
		u.manager.records.Propagate(true)
		u.publishExpiries()
	}
	for _, effect := range u.effects {
		effect()
	}
}

// unpublished is called when a write with messages or events has failed. If it may have been applied, they are lost.
func (m *Manager) unpublished(err error) {
	if errors.Is(err, record.ErrOutcomeUnknown) && m.opts.PublishGap != nil {
		m.opts.PublishGap(m.opts.Tenant)
	}
}
