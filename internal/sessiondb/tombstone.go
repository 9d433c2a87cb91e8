package sessiondb

import (
	"context"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// A tombstone is a record without a session. It occupies an abandoned ID, so that an ambiguous first write cannot be
// applied after the session has moved to a new one.

// tombstoneTTL is the store TTL of a tombstone. It exceeds the duration of any write.
const tombstoneTTL = time.Minute

// isTombstone reports whether the record is a tombstone. Real sessions always have a content version.
func (r *revision) isTombstone() bool { return r.Changed == 0 }

// writeTombstone unconditionally overwrites key with a tombstone.
func (m *Manager) writeTombstone(ctx context.Context, key proto.Key) error {
	now := m.records.Now()
	tombstone := &proto.Session{Created: now.Add(-time.Second), LastAccess: now, Absolute: time.Millisecond}
	m.stamp(tombstone)
	_, err := m.table.Put(ctx, record.Write[*revision]{
		Key: key, Base: &storedRevision{CAS: store.Any}, Value: newRevision(key, tombstone),
		Encoded: tombstone.Encode(), TTL: tombstoneTTL,
	})
	return err
}

// abandon retires an ID whose first write may still be applied.
func (m *Manager) abandon(key proto.Key) {
	m.Background(tombstoneTTL, func(ctx context.Context) {
		for m.writeTombstone(ctx, key) != nil && clock.Sleep(ctx, time.Second) == nil {
		}
	})
}
