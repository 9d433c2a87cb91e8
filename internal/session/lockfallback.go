package session

import (
	"context"
	"slices"
	"time"

	"klatch/proto"
)

// A node asks the holder of a lease for it by a message. If messages are lost, it asks through the store instead: it writes the
// record again without a change. The holder finds this write in the list of the last writes, and passes the lease to its writer.

// hearsAll reports whether this node hears all live nodes.
func (m *Manager) hearsAll() bool {
	return m.opts.InSync == nil || m.opts.InSync(m.opts.Now())
}

// askByStore asks the holder of a lease for it through the store. If another write comes first, the caller asks again after a while.
func (m *Manager) askByStore(ctx context.Context, key proto.Key) {
	copy, err := m.get(ctx, key, m.latest())
	if err != nil {
		return
	}
	lease := copy.Value.record.Lease
	if lease == nil || lease.Writer == 0 || m.holds(lease) || slices.ContainsFunc(copy.Value.record.Writes, func(w proto.Write) bool {
		return w.Writer == m.opts.Writer && w.Version > lease.Token
	}) {
		return
	}
	_, _ = m.write(ctx, key, copy, m.nextRecord(copy), proto.Touched{Key: key})
}

// askedByStore returns the node that has asked for a lease of this node through the store. The result has no name, because the
// record lists only the boots of writers. It is zero if no node has asked.
func (m *Manager) askedByStore(record *proto.Session) (waiting proto.Sender) {
	if !m.holds(record.Lease) {
		return waiting
	}
	for _, w := range slices.Backward(record.Writes) {
		if w.Version <= record.Lease.Token {
			break
		}
		if w.Writer != m.opts.Writer {
			waiting.Incarnation = w.Writer
		}
	}
	if waiting.Incarnation != 0 && m.hearsAll() { // then the write has recorded an access
		return proto.Sender{}
	}
	return waiting
}

// pollPause returns how long a request waits for the lease before it reads the lease in the store again.
func (m *Manager) pollPause() time.Duration {
	if m.hearsAll() {
		return pollEvery
	}
	return maxServing
}
