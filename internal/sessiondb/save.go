package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// SaveTimeout bounds the duration of a save.
const SaveTimeout = 10 * time.Second

// CommitOptions configure a save.
type CommitOptions struct {
	// IfMatch is the required session version. Zero matches any version.
	IfMatch proto.Version
	// Conflict overrides the manager's setting.
	Conflict Conflict
	// Passive saves do not reset the idle timeout.
	Passive bool
	// Wait is how long to wait if another request holds the lock; see LeaseOptions.
	Wait time.Duration
	// Lease is a client lease token from [Locker.AcquireForClient]. Leave it zero for a session obtained from a
	// [Lease].
	Lease proto.Version
	// Release releases the lease in the same write.
	Release bool
	// Visited means that the request's cookie identifies this session.
	Visited bool

	behind bool // as in LeaseOptions
	sameID bool // fail with ErrReplaced instead of following a rotation

	once idempotency
}

// idempotency makes a write idempotent. The zero value does not.
type idempotency struct {
	operation *record.Operation
	show      func(saved *storedRevision) *Session // builds the operation's result
}

// Commit merges the changes in s into the latest revision, preserving concurrent changes, and updates s with the
// result. The first Commit of a session returned by Start creates it. Nothing is written if nothing has changed.
//
// Commit returns a ConflictError, ErrGone, ErrLocked, ErrLockLost, ErrTooLarge, ErrTooMany, ErrInvalid or a store
// error, in which case nothing was written. After ErrOutcomeUnknown, reload the session to find out whether the write
// was applied.
func (m *Manager) Commit(ctx context.Context, s *Session, opts CommitOptions) error {
	fork := s.fork()
	defer s.join(fork, fork.state)
	if fork.base != nil && !fork.hasChanges() && opts.IfMatch == 0 && !opts.Release {
		return nil
	}
	if queued, err := m.enqueueCommit(fork, opts); queued || err != nil {
		return err
	}
	if fork.lease == nil && opts.Lease == 0 {
		if err := m.awaitWriteBehind(ctx, fork.key(m), opts.Wait); err != nil {
			return err
		}
	}
	mutate := func(next *proto.Session) (bool, error) { return m.merge(fork, fork.record, next, opts) }
	var saved *storedRevision
	var err error
	if fork.base == nil {
		if saved, err = m.saveNew(ctx, fork, opts, mutate); err == nil {
			m.created.Add(1)
		}
	} else {
		saved, err = m.save(ctx, fork, opts, mutate)
	}
	if err != nil {
		return fmt.Errorf("saving the session: %w", err)
	}
	fork.state = state{
		id: fork.id, secret: fork.secret, record: fork.recordAfter(saved), base: saved, lease: fork.lease,
	}
	if opts.Release {
		fork.DropLease()
	}
	return nil
}

// Update loads a session, calls change, and saves the result. On a CAS conflict it calls change again with the latest
// revision. If change fails on the latest revision, Update returns that error without writing. Other errors are as for
// Load and Commit.
func (m *Manager) Update(
	ctx context.Context, id string, load LoadOptions, opts CommitOptions, change func(*Session) error,
) (*Session, error) {
	if opts.Lease == 0 {
		if err := m.awaitWriteBehind(ctx, m.key(id), opts.Wait); err != nil {
			return nil, err
		}
	}
	load.lease = opts.Lease
	loaded, err := m.Load(ctx, id, load)
	if err != nil {
		return nil, err
	}
	var made *Session // the latest attempt
	show := func(saved *storedRevision) *Session {
		made.record = loaded.record
		updated := view(id, saved)
		updated.record = made.recordAfter(saved)
		return updated
	}
	opts.once = idempotency{record.OperationFrom(ctx), show}
	saved, err := m.save(ctx, loaded, opts, func(next *proto.Session) (bool, error) {
		// Clone the record, because change may retain the session.
		attempt := &Session{state: state{id: id, record: next.Clone(), base: loaded.base}}
		if err := change(attempt); err != nil {
			return false, err
		}
		made = attempt.fork()
		return m.merge(made, loaded.record, next, opts)
	})
	if err != nil {
		return nil, fmt.Errorf("saving the session: %w", err)
	}
	return show(saved), nil
}

// mutation modifies a cloned record and reports whether its content changed.
type mutation func(next *proto.Session) (changed bool, err error)

// save applies mutate to a session in a compare-and-swap loop:
//
//   - Mutate a clone of the revision that the request loaded.
//   - Write it if the store still has that revision, updating the near cache and notifying peers.
//   - On conflict, retry with the latest revision.
//
// It returns the stored revision. If another request holds the lock, save waits for it.
func (m *Manager) save(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (saved *storedRevision, err error) {
	ctx, span := tracing.Start(ctx, "save session")
	defer func() {
		span.Fail(err)
		span.End()
	}()
	lease := heldLease{token: opts.Lease, release: opts.Release && opts.Lease != 0}
	if s.lease != nil {
		if lease, err = s.lease.beginSave(opts.Release); err != nil {
			return nil, err
		}
		defer func() { s.lease.endSave(opts.Release && saved != nil, err) }() // even if mutate panics
	}
	base, key := s.base, s.key(m)
	outdated := base != nil && (base.Value.superseded || s.record.Successor != nil)
	keptOldID := false
	barrier := store.NewBarrier(m.records.Store)
	var refusal error // from mutate; may be an application error, so Retry must not interpret it
	err = record.Retry(ctx, func(level record.Level) (err error) {
		reload := outdated || level == Latest
		if touched := m.touchedSince(key, base); touched != nil && !outdated && refusal == nil {
			base = touched
			reload = false
		}
		if reload {
			before := base
			if base, err = m.newest(ctx, key); err != nil || refusal != nil && base.CAS == before.CAS {
				return err
			}
			refusal = nil
			key = base.Value.key
		}
		if opts.sameID && key.ID != s.id {
			return ErrReplaced
		}
		next, notifications, err := m.revise(s, base, opts.Passive, lease, mutate)
		// A lease does not prove that base is current: another node may have taken it over.
		switch isNewest := reload || base == nil || s.lease != nil && !s.hasChanges(); {
		case next != nil:
			// After a rotation, write under the old ID first: the write below may pass the lease to a request that
			// reads that record.
			if key.ID != s.id && lease.token != 0 && !keptOldID {
				keptOldID = true
				m.saveUnderOldID(ctx, s.id, mutate)
			}
			saved, err = m.write(ctx, key, base, next, opts.once, updateDurability(base, next), notifications...)
			return err
		case !isNewest:
			if !dependsOnRevision(err) {
				refusal = err
			}
			return record.ErrStale
		case err != nil:
			refusal = err
		default:
			if err := record.AwaitDurable(ctx, barrier); err != nil {
				return err
			}
			saved = base
		}
		return nil
	})
	if err == nil && errors.Is(refusal, ErrLocked) && s.lease == nil {
		return m.saveLocked(ctx, s, opts, mutate)
	}
	return saved, cmp.Or(err, refusal)
}

// saveLocked saves a session locked by another request. It waits for the lease and releases it in the same write.
func (m *Manager) saveLocked(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (*storedRevision, error) {
	lease, err := m.Locker().Acquire(ctx, s.key(m).ID, LeaseOptions{
		saving: true, loaded: true, Wait: opts.Wait, Passive: opts.Passive, behind: opts.behind,
	})
	if err != nil {
		return nil, err
	}
	defer lease.Release(ctx) // a no-op unless the save fails
	opts.Release = true
	return m.save(ctx, lease.session, opts, mutate)
}

// revise applies mutate to a clone of base, or of the new session's record if base is nil. It returns the result and
// the notifications to publish, or nil if there is nothing to write.
func (m *Manager) revise(
	s *Session, base *storedRevision, passive bool, lease heldLease, mutate mutation,
) (*proto.Session, []proto.Notification, error) {
	if s.record.Successor != nil && lease.token == 0 {
		return nil, nil, ErrReplaced
	}
	key, record := s.key(m), s.record
	if base != nil {
		key, record = base.Value.key, base.Value.Session
	}
	next := record.Clone()
	changed, err := mutate(next)
	if err == nil && (changed || lease.token != 0) {
		err = m.Locker().checkLease(key, next, lease)
	}
	changed = changed || base == nil
	if err != nil || !changed && !lease.release {
		return nil, nil, err
	}
	var notifications []proto.Notification
	if changed {
		notifications = append(notifications, m.stampChange(key, next, base == nil))
	} else {
		m.stamp(next)
	}
	if !passive {
		next.LastAccess = later(next.LastAccess, m.records.Now())
	}
	if lease.release {
		had := next.Lease
		m.Locker().passTo(lease.nextHolder)(next)
		notifications = append(notifications, leaseNotification(key, had, next))
	}
	return next, notifications, nil
}

// stamp assigns record a new version written by this node.
func (m *Manager) stamp(record *proto.Session) {
	record.Stamp(m.records.Clock.Next(record.Version), m.records.Writer)
}

// stampChange is like stamp for a content change. It returns the event for the session's subscribers.
func (m *Manager) stampChange(key proto.Key, record *proto.Session, isNew bool) proto.Event {
	event := proto.Event{Key: key, Cause: proto.Changed, Previous: record.Changed, User: record.User}
	if isNew {
		event.Cause, event.Previous = proto.Created, 0
	}
	m.stamp(record)
	record.Changed = record.Version
	record.Route = m.records.Node
	event.Version = record.Version
	return event
}

// dependsOnRevision reports whether a change that failed with err may succeed on a newer revision.
func dependsOnRevision(err error) bool {
	return errors.Is(err, ErrConflict) || errors.Is(err, ErrLocked) || errors.Is(err, ErrLockLost)
}

// updateDurability returns the durability of a save or a touch that replaces base, which may be nil, with next. Only
// the attributes and the access time of an unlocked session may be lost.
func updateDurability(base *storedRevision, next *proto.Session) store.Durability {
	if base == nil {
		return store.Durable
	}
	old := base.Value
	if old.Lease != nil || next.Lease != nil || next.Idle != old.Idle || next.Absolute != old.Absolute {
		return store.Durable
	}
	return store.Relaxed
}

// rewrite is a durable write of an existing record, without an idempotency record.
func (m *Manager) rewrite(
	ctx context.Context, base *storedRevision, rec *proto.Session, notifications ...proto.Notification,
) (*storedRevision, error) {
	return m.write(ctx, base.Value.key, base, rec, idempotency{}, store.Durable, notifications...)
}

// write stores a versioned record in place of base, or creates it if base is nil. It commits the idempotency record, if
// any, in the same transaction. It then caches the record and notifies peers. It returns store.ErrConflict if base is
// no longer current.
func (m *Manager) write(
	ctx context.Context, key proto.Key, base *storedRevision, rec *proto.Session, once idempotency,
	durability store.Durability, notifications ...proto.Notification,
) (*storedRevision, error) {
	write, err := m.newWrite(key, base, rec, notifications...)
	if err != nil {
		return nil, err
	}
	write.Durability = durability
	var others []store.Change
	if once.operation != nil {
		if others, err = once.operation.Prepare(ctx, once.show(&storedRevision{Value: write.Value})); err != nil {
			return nil, err
		}
	}
	saved, newest, err := m.table.Commit(ctx, write, others...)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil, fmt.Errorf("%w: %w", ErrGone, err)
	case errors.Is(err, ErrOutcomeUnknown):
		m.Locker().noteAmbiguousWrite(rec.Version)
		return nil, err
	case err != nil:
		return nil, err
	}
	once.operation.Applied()
	if !newest {
		saved.Value = newRevision(key, rec) // write.Value may be in the cache
		saved.Value.superseded = true
	}
	m.afterWrite(base, saved.Value)
	return saved, nil
}

// newWrite returns the durable write that replaces base, which may be nil, with rec. It fails with ErrTooLarge.
func (m *Manager) newWrite(
	key proto.Key, base *storedRevision, rec *proto.Session, notifications ...proto.Notification,
) (revisionWrite, error) {
	next := newRevision(key, rec)
	encoded := rec.Encode()
	if rec.Changed == rec.Version { // touches and lease writes succeed even if MaxBytes has been lowered
		if err := m.checkSize(len(encoded)); err != nil {
			return revisionWrite{}, err
		}
	}
	return revisionWrite{
		Key: key, Base: base, Value: next, Encoded: encoded, Notifications: notifications, Once: true,
		TTL: m.ttl(next),
	}, nil
}

// afterWrite updates the lock queues, watches and expiry timers once next has replaced base, which may be nil.
func (m *Manager) afterWrite(base *storedRevision, next *revision) {
	if base != nil && base.Value.Lease != nil && next.Lease == nil {
		m.locks.queues.wake(next.key)
	}
	if base != nil && (next.Successor != nil || next.Idle != base.Value.Idle || next.Absolute != base.Value.Absolute) {
		m.watches.wake(next.key)
	}
	m.scheduleExpiry(next)
}

func (m *Manager) checkSize(encoded int) error {
	if encoded > m.settings.MaxBytes {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrTooLarge, encoded, m.settings.MaxBytes)
	}
	return nil
}

// ttlSlack is how long the store retains an expired session, giving a node time to publish the expiry event.
const ttlSlack = time.Minute

// ttl returns the record's store TTL, a backstop in case no node deletes it. The session itself expires by the timeouts
// in its record.
func (m *Manager) ttl(r *revision) time.Duration {
	deadline, ok := r.deadline()
	if !ok {
		return store.Forever
	}
	return max(deadline.Sub(m.records.Now()), 0) + ttlSlack
}

// nextRecord returns a clone of a record with a new version written by this node.
func (m *Manager) nextRecord(entry *storedRevision) *proto.Session {
	next := entry.Value.Clone()
	m.stamp(next)
	return next
}
