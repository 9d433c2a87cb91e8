package sessiondb

import (
	"context"

	"klatch/proto"
)

// This file handles requests that refer to a session by an ID that a login has since rotated. The old ID may come from
// a session fixation attack, so such requests never see post-login state. However, browsers send requests concurrently
// with the login, so those that arrived before it can still save, even if they had to wait for the lock:
//
//   - They lock and modify the session under its new ID.
//   - They read the record under the old ID, and mirror their changes to it for the next such request.
//   - The save fails with a ConflictError if the login, or a request with the new ID, modified the same attribute.

// readOldID returns the latest record under a rotated ID, or ErrGone once its grace period is over.
func (m *Manager) readOldID(ctx context.Context, id string) (*storedRevision, error) {
	entry, err := m.read(ctx, m.key(id), Latest)
	if err == nil && !entry.Value.readable(m.records.Now()) {
		return nil, ErrGone
	}
	return entry, goneIfNotFound(err)
}

// loadReplaced is like readOldID, but also returns ErrGone if the session no longer exists under its new ID.
func (m *Manager) loadReplaced(ctx context.Context, id string) (*storedRevision, error) {
	entry, err := m.readOldID(ctx, id)
	if err == nil {
		_, err = m.followRotations(ctx, entry, Latest)
	}
	return entry, goneIfNotFound(err)
}

// copyLeaseToOldID makes a client's lease valid under the rotated ID too, since the client does not know the new one.
func (k Locker) copyLeaseToOldID(ctx context.Context, id string, lease *proto.Lease) (*storedRevision, error) {
	entry, err := k.m.loadReplaced(ctx, id)
	if err != nil {
		return nil, err
	}
	next := k.m.nextRecord(entry)
	next.Lease = lease
	return k.m.rewrite(ctx, entry, next, proto.Invalidate{Key: entry.Value.key, Version: next.Version})
}

// saveUnderOldID mirrors a change to the record under a rotated ID. It is best effort: on failure the next lock waiter
// may get a ConflictError, but no change is lost.
func (m *Manager) saveUnderOldID(ctx context.Context, id string, mutate mutation) {
	key := m.key(id)
	entry, err := m.read(ctx, key, Latest)
	if err != nil || entry.Value.Successor == nil {
		return
	}
	next := entry.Value.Clone()
	if changed, err := mutate(next); err == nil && changed {
		_, _ = m.rewrite(ctx, entry, next, m.stampChange(key, next, false))
	}
}

// recordAfter returns the record that the view should expose after a save.
func (s *Session) recordAfter(saved *storedRevision) *proto.Session {
	if saved.Value.key.ID == s.id { // not rotated
		return saved.Value.Session
	}
	record := s.record.Clone()
	s.changes.applyTo(record)
	s.timeouts.applyTo(record)
	return record
}
