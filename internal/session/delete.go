package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// Delete ends a session on all nodes. It also succeeds if there is no such session.
//
// Delete waits at most one second for all live nodes to drop their copies. It returns the names of the nodes that have not
// confirmed this. After three seconds at the latest, these nodes compare their copies with the store.
func (m *Manager) Delete(ctx context.Context, id string) (unconfirmed []string, err error) {
	unconfirmed, err = m.delete(ctx, id, nil)
	if errors.Is(err, ErrNotFound) {
		err = nil
	}
	return unconfirmed, err
}

// DeleteIfMatch deletes a session only if it has the given version. Otherwise it returns a ConflictError. It fails with
// ErrNotFound if there is no such session.
func (m *Manager) DeleteIfMatch(ctx context.Context, id string, version proto.Version) (unconfirmed []string, err error) {
	return m.delete(ctx, id, func(newest *proto.Session) error {
		if newest.Changed != version {
			return &ConflictError{Current: newest.Changed, Precondition: true}
		}
		return nil
	})
}

// DeleteLoaded deletes a session that the request has loaded. If the session has got a new id since, DeleteLoaded finds it there.
// If the id was already replaced when the request loaded the session, DeleteLoaded does nothing.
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
	case errors.Is(err, store.ErrUnavailable): // the session may live on under a new id
		return nil, err
	}
	return m.Delete(ctx, key.ID)
}

// DeleteCookie deletes the session that a cookie names, as Load and DeleteLoaded do. It also succeeds if there is no
// such session. An earlier attempt with an unknown outcome may have deleted it, so DeleteCookie then confirms that the
// deletion is durable, and invalidates the session on all nodes. The results are as for Delete.
func (m *Manager) DeleteCookie(ctx context.Context, cookie Token) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	id, barrier := cookie.Secret.ID(), store.NewBarrier(m.records.Store)
	s, err := m.Load(ctx, id, LoadOptions{Passive: true})
	if err == nil {
		return m.DeleteLoaded(ctx, s)
	}
	if !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	if err := record.AwaitDurable(ctx, barrier); err != nil {
		return nil, err
	}
	return m.records.Confirm(ctx, proto.Invalidate{Key: m.key(id), Dead: true}), nil
}

// delete removes the record of a session from the store, and sends the news to all nodes. If check is set, delete calls it with
// the newest revision. If check returns an error, delete stops. If the answer of the store is lost, delete tries again. This is
// safe, because ids are never used again.
func (m *Manager) delete(ctx context.Context, id string, check func(newest *proto.Session) error) (unconfirmed []string, err error) {
	if !ValidID(id) {
		return nil, ErrNotFound
	}
	ctx, cancel := record.Detach(ctx)
	defer cancel()
	key, cas := m.key(id), store.Any
	var known *revision // nil if the record cannot be read; the record is deleted all the same
	if check == nil {
		if copy, err := m.table.Get(ctx, key, record.Want{Level: record.Local}); err == nil {
			known = copy.Value
		}
	}
	operation := record.OperationFrom(ctx)
	var lost error // the first lost answer: the session may be gone, even if a later attempt fails
	err = record.Retry(ctx, func(record.Level) (err error) {
		if check != nil {
			var newest *record.Entry[*revision]
			barrier := store.NewBarrier(m.records.Store)
			if newest, err = m.get(ctx, key, m.latest()); err == nil {
				known, cas, err = newest.Value, newest.CAS, check(newest.Value.record)
			} else if errors.Is(err, ErrNotFound) {
				err = cmp.Or(barrier.Wait(ctx), err)
			}
		}
		var news proto.Notification = proto.Invalidate{Key: key, Dead: true}
		if known != nil {
			news = known.endEvent(true)
		}
		var memory []store.Change
		if err == nil {
			memory, err = operation.Prepare(ctx, nil)
		}
		if err == nil {
			m.deadlines.Yield(key)
			unconfirmed, err = m.table.DeleteConfirmed(ctx, key, cas, news, memory...)
		}
		if err == nil {
			operation.Applied()
		}
		notFound := errors.Is(err, store.ErrNotFound) || errors.Is(err, ErrNotFound) || errors.Is(err, record.ErrApplied)
		switch {
		case err == nil || notFound:
			m.locks.queues.wake(key) // requests that wait for the lease of this session fail now
			if known != nil {        // otherwise the next check of the user's list removes the session
				m.Users().unlistLater(known)
			}
			if notFound && lost == nil {
				return ErrNotFound
			}
			if notFound { // an earlier attempt has deleted the session, but its news was not sent
				unconfirmed = m.records.Confirm(ctx, news)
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
