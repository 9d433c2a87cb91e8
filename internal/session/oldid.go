package session

import (
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/proto"
)

// This file is about requests that know a session by an id that a login has replaced meanwhile. An attacker may have planted this
// id. So such a request never sees what the session holds after the login. But a browser sends several requests at once, and one
// of them may be the login. So requests that came before the login still save their changes, also if they waited for the lock:
//
//   - They change the session under its new id, and hold the lock there.
//   - They see the record under the old id. Each of them writes its changes there too, so that the next one sees them.
//   - If the login, or a request with the new id, has changed the same attribute, the save fails with a ConflictError.

// loadReplaced returns the newest record under an id that a login has replaced. It fails with ErrGone when the id is no longer valid.
func (m *Manager) loadReplaced(ctx context.Context, id string) (*record.Entry[*revision], error) {
	copy, err := m.get(ctx, m.key(id), m.latest())
	if err == nil && !copy.Value.shows(m.records.Now()) {
		err = ErrNotFound
	}
	if err == nil {
		err = m.checkSuccessor(ctx, copy, m.latest())
	}
	if errors.Is(err, ErrNotFound) {
		return nil, ErrGone
	}
	return copy, err
}

// checkSuccessor fails with ErrNotFound if a login has replaced the id of a record, and the session has ended since under its new
// id. Otherwise the old secret would still show the user after a logout.
func (m *Manager) checkSuccessor(ctx context.Context, copy *record.Entry[*revision], want record.Want) error {
	for copy.Value.record.Successor != nil {
		next, err := m.get(ctx, m.key(copy.Value.record.Successor.ID), want)
		if err != nil {
			return err
		}
		copy = next
	}
	return nil
}

// lendUnderOldID lets a client use its lease under the replaced id too, because it does not know the new one.
func (k Locker) lendUnderOldID(ctx context.Context, id string, lease *proto.Lease) (*record.Entry[*revision], error) {
	copy, err := k.m.loadReplaced(ctx, id)
	if err != nil {
		return nil, err
	}
	next := k.m.nextRecord(copy)
	next.Lease = lease
	return k.m.write(ctx, copy.Value.key, copy, next, proto.Invalidate{Key: copy.Value.key, Version: next.Version})
}

// saveUnderOldID makes a change in the record under a replaced id too. If it fails, the next request that waits for the lock may
// get a ConflictError. No change is lost.
func (m *Manager) saveUnderOldID(ctx context.Context, id string, mutate mutation) {
	key := m.key(id)
	copy, err := m.get(ctx, key, m.latest())
	if err != nil || copy.Value.record.Successor == nil {
		return
	}
	next := copy.Value.record.Clone()
	if changed, err := mutate(next); err == nil && changed {
		_, _ = m.write(ctx, key, copy, next, m.stampChange(key, next, false))
	}
}

// recordAfter returns the record that the view shows after its changes were saved.
func (s *Session) recordAfter(saved *record.Entry[*revision]) *proto.Session {
	if saved.Value.key.ID == s.id { // no login has replaced the id
		return saved.Value.record
	}
	record := s.record.Clone()
	s.changes.applyTo(record)
	s.timeouts.applyTo(record)
	return record
}
