package session

import (
	"context"
	"time"

	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// A tombstone is a record without a session. It keeps an id occupied, so that the first write of a session, whose answer was lost,
// cannot be applied after the session has got another id. Older releases take a tombstone for an expired session.

// tombstoneTTL is how long a tombstone stays in the store. No write takes so long.
const tombstoneTTL = time.Minute

// isTombstone reports whether the record is a tombstone. Every session has a version of its content.
func (r *revision) isTombstone() bool { return r.record.Changed == 0 }

// writeTombstone writes a tombstone in place of any record.
func (m *Manager) writeTombstone(ctx context.Context, key proto.Key) error {
	now := m.records.Now()
	tombstone := &proto.Session{Created: now.Add(-time.Second), LastAccess: now, Absolute: time.Millisecond}
	m.stamp(tombstone)
	_, err := m.table.Put(ctx, record.Write[*revision]{
		Key: key, Base: &record.Entry[*revision]{CAS: store.Any}, Value: newRevision(key, tombstone),
		Encoded: tombstone.Encode(), TTL: tombstoneTTL, Durable: true,
	})
	return err
}

// abandon gives up an id whose first write may still be applied.
func (m *Manager) abandon(key proto.Key) {
	m.background(tombstoneTTL, func(ctx context.Context) {
		for m.writeTombstone(ctx, key) != nil && clock.Sleep(ctx, time.Second) == nil {
		}
	})
}
