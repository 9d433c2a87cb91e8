package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// txn is one attempt to write session records atomically. A single write costs no more than a put.
type txn struct {
	*record.Txn
	m       *Manager
	attempt int // counted from 1
	writes  []*record.Staged[*revision]

	claimedUntil time.Time // until when the sessions that end are hidden from their listener
}

// transact is [record.Engine.Txn] for sessions. It returns the result of the first write, or nil if there is none.
func (m *Manager) transact(ctx context.Context, prepare func(*txn) error) (*storedRevision, error) {
	tx := &txn{m: m}
	err := m.records.Txn(ctx, func(attempt *record.Txn) error {
		tx.Txn = attempt
		tx.attempt++
		tx.writes = nil
		return prepare(tx)
	})
	for _, w := range tx.writes {
		m.afterWrite(w.Write, err)
	}
	if err != nil || len(tx.writes) == 0 {
		return nil, err
	}
	if first := tx.writes[0]; first.Entry == nil {
		return superseded(first.Value), nil
	}
	return tx.writes[0].Entry, nil
}

func (tx *txn) stage(w revisionWrite) {
	tx.writes = append(tx.writes, record.Stage(tx.Txn, tx.m.table, w))
	tx.Require(tx.m.reminder(w.Base, w.Value)...)
}

// applyOnce adds the idempotency record of the operation in ctx, if any. Its result is a view of the first write.
func (tx *txn) applyOnce(ctx context.Context, a access) error {
	result := view(&storedRevision{Value: tx.writes[0].Value})
	result.access = a
	return tx.ApplyOnce(ctx, result)
}

// refuse returns err, which may be nil, or asks for another attempt if err may be due to a stale cache entry.
func (tx *txn) refuse(err error) error {
	if err == nil || tx.Level == Latest || errors.Is(err, store.ErrUnavailable) {
		return err
	}
	return record.ErrStale
}

// starved reports whether other writers keep winning.
func (tx *txn) starved() bool { return tx.attempt > 3 }

// superseded returns the entry for a write that was applied, but may not be the latest one.
func superseded(written *revision) *storedRevision {
	r := newRevision(written.key, written.Session) // written may be in the cache
	r.superseded = true
	return &storedRevision{Value: r}
}

// rewrite replaces base with rec, which has the same content. It returns store.ErrConflict if base is not current.
func (m *Manager) rewrite(
	ctx context.Context, base *storedRevision, rec *proto.Session, notifications ...proto.Notification,
) (*storedRevision, error) {
	if base.Value.superseded {
		return nil, record.ErrStale
	}
	write := m.newWrite(base.Value.key, base, rec, notifications...)
	saved, newest, err := m.table.Commit(ctx, write)
	m.afterWrite(write, err)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil, fmt.Errorf("%w: %w", ErrGone, err)
	case err == nil && !newest:
		return superseded(write.Value), nil
	}
	return saved, err
}

// newWrite returns the write that replaces base, which may be nil, with rec.
func (m *Manager) newWrite(
	key proto.Key, base *storedRevision, rec *proto.Session, notifications ...proto.Notification,
) revisionWrite {
	next := newRevision(key, rec)
	return revisionWrite{
		Key: key, Base: base, Value: next, Encoded: rec.Encode(), Notifications: notifications,
		TTL: m.ttl(next), Durability: durability(base, rec),
	}
}

// durability returns the durability of the write that replaces base, which may be nil, with next. Only the attributes
// and the access time of an unlocked session may be lost.
func durability(base *storedRevision, next *proto.Session) store.Durability {
	if base == nil || next.End != nil || next.Lease != nil || base.Value.Lease != nil || changesTerms(base, next) {
		return store.Durable
	}
	return store.Relaxed
}

// changesTerms reports whether next has another user or other timeouts than base.
func changesTerms(base *storedRevision, next *proto.Session) bool {
	old := base.Value
	return next.User != old.User || next.Idle != old.Idle || next.Absolute != old.Absolute
}

// afterWrite updates the lock queues, watches, expiry timers and the user's list after a write that returned err.
func (m *Manager) afterWrite(w revisionWrite, err error) {
	next := w.Value
	if errors.Is(err, ErrOutcomeUnknown) {
		m.Locker().noteAmbiguousWrite(next.Version)
	}
	if err != nil {
		return
	}
	m.scheduleExpiry(next)
	if w.Base == nil {
		return
	}
	old := w.Base.Value
	if next.End != nil || changesTerms(w.Base, next.Session) {
		m.wake(w.Key)
	} else if old.Lease != nil && next.Lease == nil {
		m.locks.queues.wake(w.Key)
	}
	if old.End == nil && next.isTombstone() && next.User == "" { // a revocation has already emptied the list
		m.Users().unlistLater(old)
	}
}

// wake makes the watches and the lock waiters of a session check it again.
func (m *Manager) wake(key proto.Key) {
	m.watches.wake(key)
	m.locks.queues.wake(key)
}

// ttlSlack is how long the store retains an expired session, giving a node time to publish the expiry event. Aliases
// and tombstones stay as long, which exceeds the duration of any write.
const ttlSlack = time.Minute

// ttl returns the record's store TTL. For a session, it is only a backstop: that expires by the timeouts in its record.
func (m *Manager) ttl(r *revision) time.Duration {
	deadline, ok := r.deadline()
	if !ok {
		return store.Forever
	}
	if r.End != nil && r.Request != 0 {
		deadline = later(deadline, r.LoggedIn().Add(retryWindow))
	}
	if r.listened() {
		deadline = deadline.Add(noticeRetention)
	}
	return max(deadline.Sub(m.records.Now()), 0) + ttlSlack
}
