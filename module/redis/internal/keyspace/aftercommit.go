package keyspace

import (
	"errors"

	"klatch/internal/record"
)

// AfterCommit runs f once, after the transaction has committed and the peers have confirmed its invalidations. It does
// not run if the transaction fails. The functions run in order before Do returns, possibly on another goroutine.
// They follow those of this node's earlier commits to the same keys; see [sequencer].
//
// bytes is the memory that f retains, and counts towards KeyBytes.
func (u *Txn) AfterCommit(bytes int, f func()) {
	u.effects = append(u.effects, f)
	u.keyBytes += usedValueBytes + bytes
}

// hasEffects reports whether the commit may be followed by a message or by a change to an expiry timer.
func (u *Txn) hasEffects() bool {
	return len(u.effects) > 0 || u.events.has(expiredEvents) && u.writes()
}

// committed notifies the local clients and the peers once the latest attempt has committed.
func (r *runner) committed() {
	m, u := r.manager, r.last
	if r.wrote {
		m.records.Propagate(true)
	}
	if !u.hasEffects() {
		return
	}
	m.tickets.await(r.ticket)
	u.publishExpiries()
	for _, effect := range u.effects {
		effect()
	}
}

// releaseTicket lets later transactions publish, once the latest attempt has published or failed.
func (r *runner) releaseTicket() {
	if r.ticket != nil {
		r.manager.tickets.release(r.ticket)
		r.ticket = nil
	}
}

// unpublished is called when a write with messages or events has failed. If it may have been applied, they are lost.
func (m *Manager) unpublished(err error) {
	if errors.Is(err, record.ErrOutcomeUnknown) && m.opts.PublishGap != nil {
		m.opts.PublishGap(m.opts.Tenant)
	}
}
