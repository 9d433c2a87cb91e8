package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

// Delete destroys a session on all nodes. Deleting a nonexistent session is not an error.
//
// Delete waits up to one second for all live nodes to invalidate their cache entries, and returns the names of those
// that did not confirm. Within three seconds, such nodes revalidate their entries against the store.
func (m *Manager) Delete(ctx context.Context, id string) (unconfirmed []string, err error) {
	return m.DeleteIfMatch(ctx, id, 0)
}

// DeleteIfMatch deletes a session only if it is at the given version. It returns a ConflictError on a mismatch and
// ErrNotFound if the session does not exist. With version zero, it is the same as Delete.
func (m *Manager) DeleteIfMatch(
	ctx context.Context, id string, version proto.Version,
) (unconfirmed []string, err error) {
	unconfirmed, err = m.delete(ctx, id, version)
	if version == 0 && errors.Is(err, ErrNotFound) {
		err = nil
	}
	return unconfirmed, err
}

// DeleteLoaded deletes a previously loaded session, following any rotation since the load. It is a no-op if the ID had
// already been rotated at load time.
func (m *Manager) DeleteLoaded(ctx context.Context, s *Session) (unconfirmed []string, err error) {
	s = s.fork()
	if s.base == nil || s.record.Successor != nil && s.lease == nil {
		return nil, nil
	}
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	key := s.base.Value.key
	switch newest, err := m.newest(ctx, key); {
	case err == nil:
		key = newest.Value.key
	case errors.Is(err, store.ErrNoSpace): // not even for a read, but an unchanged record has not been rotated
		if m.table.Delete(ctx, key, s.base.CAS, s.base.Value.endEvent(true)) != nil {
			return nil, err
		}
	case errors.Is(err, store.ErrUnavailable): // the session may still exist under a new ID
		return nil, err
	}
	return m.Delete(ctx, key.ID)
}

// DeleteCookie deletes the session identified by a cookie, like Load followed by DeleteLoaded. If the session does not
// exist, an earlier attempt with an unknown outcome may have deleted it, so DeleteCookie confirms that the deletion is
// durable and invalidates the session on all nodes. The results are as for Delete.
func (m *Manager) DeleteCookie(ctx context.Context, cookie Token) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(monitor.WithLane(ctx, monitor.ReleaseLane))
	defer cancel()
	id := cookie.Secret.ID()
	barrier := store.NewBarrier(m.records.Store)
	s, err := m.Load(ctx, id, LoadOptions{Passive: true})
	if err == nil {
		unconfirmed, err = m.DeleteLoaded(ctx, s)
	}
	if errors.Is(err, store.ErrNoSpace) { // the session cannot be read
		return m.Delete(ctx, id)
	}
	if !errors.Is(err, ErrNotFound) {
		return unconfirmed, err
	}
	if err := record.AwaitDurable(ctx, barrier); err != nil {
		return nil, err
	}
	return m.records.Confirm(ctx, proto.Invalidate{Key: m.key(id), Dead: true}), nil
}

// delete removes a session's record from the store and notifies all nodes. Unless ifMatch is zero, the session must be
// at that version. Ambiguous deletes are retried, which is safe because IDs are never reused.
func (m *Manager) delete(ctx context.Context, id string, ifMatch proto.Version) (unconfirmed []string, err error) {
	if !ValidID(id) {
		return nil, ErrNotFound
	}
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	key := m.key(id)
	cas := store.Any
	var known *revision // nil if the record is unreadable; it is deleted regardless
	if ifMatch == 0 {
		if entry, err := m.table.Get(ctx, key, record.Want{Level: Local}); err == nil {
			known = entry.Value
		}
	}
	operation := record.OperationFrom(ctx)
	var lost error // set after an ambiguous attempt: the session may be gone even if a retry fails
	err = record.Retry(ctx, func(record.Level) (err error) {
		if ifMatch != 0 {
			var newest *storedRevision
			barrier := store.NewBarrier(m.records.Store)
			if newest, err = m.read(ctx, key, Latest); err == nil {
				known = newest.Value
				cas = newest.CAS
				err = checkVersion(newest.Value.Session, ifMatch)
			} else if errors.Is(err, ErrNotFound) {
				err = cmp.Or(barrier.Wait(ctx), err)
			}
		}
		var notification proto.Notification = proto.Invalidate{Key: key, Dead: true}
		if known != nil {
			notification = known.endEvent(true)
		}
		var others []store.Change
		if err == nil {
			others, err = operation.Prepare(ctx, nil)
		}
		if err == nil {
			m.deadlines.Yield(key)
			unconfirmed, err = m.table.DeleteConfirmed(ctx, key, cas, notification, others...)
		}
		if err == nil {
			operation.Applied()
		}
		notFound := errors.Is(err, store.ErrNotFound) || errors.Is(err, ErrNotFound) ||
			errors.Is(err, record.ErrApplied)
		switch {
		case err == nil || notFound:
			m.watches.wake(key)
			m.locks.queues.wake(key) // fail the requests waiting for this session's lease
			if known != nil {        // otherwise it is pruned from the user's list later
				m.Users().unlistLater(known)
			}
			if notFound && lost == nil {
				return ErrNotFound
			}
			if notFound { // an earlier attempt deleted the session without publishing the event
				unconfirmed = m.records.Confirm(ctx, notification)
			}
			return nil
		case errors.Is(err, store.ErrAmbiguous):
			lost = err
		case lost == nil || errors.Is(err, store.ErrConflict) || errors.Is(err, ErrConflict):
			return err
		}
		_ = clock.Sleep(ctx, record.RetryPause) // Retry reports the end of ctx
		return store.ErrConflict
	})
	if lost != nil && errors.Is(err, store.ErrUnavailable) {
		return nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, lost)
	}
	return unconfirmed, err
}
