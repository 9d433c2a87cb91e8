package session

import (
	"context"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// A grave is a record without a session. It keeps an id occupied, so that the first write of a session, whose answer was lost,
// cannot be applied after the session has got another id. Older releases take a grave for an expired session.

// graveTime is how long a grave stays in the store. No write takes so long.
const graveTime = time.Minute

// isGrave reports whether the record is a grave. Every session has a version of its content.
func (r *revision) isGrave() bool { return r.record.Changed == 0 }

// bury writes a grave in place of any record.
func (m *Manager) bury(ctx context.Context, key proto.Key) error {
	now := m.opts.Now()
	grave := &proto.Session{Created: now.Add(-time.Second), LastAccess: now, Absolute: time.Millisecond}
	m.stamp(grave)
	encoded := grave.Encode()
	_, err := m.near.Put(ctx, key, newRevision(key, grave), encoded, store.PutOptions{CAS: store.Any, TTL: graveTime, Durable: true})
	return err
}

// abandon gives up an id whose first write may still be applied.
func (m *Manager) abandon(key proto.Key) {
	m.background(graveTime, func(ctx context.Context) {
		for m.bury(ctx, key) != nil && clock.Sleep(ctx, time.Second) == nil {
		}
	})
}
