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
	// Request identifies the save. A retry with the same value fails with record.ErrApplied; see maxSaves.
	Request string

	// once commits the idempotency record of the operation in the context, with a view as its result.
	once bool
}

// Commit merges the changes in s into the latest revision, preserving concurrent changes, and updates s with the
// result. The first Commit of a session returned by Start creates it. Nothing is written if nothing has changed.
//
// Commit returns a ConflictError, ErrGone, ErrLocked, ErrLockLost, ErrTooLarge, ErrTooMany, ErrInvalid or a store
// error, in which case nothing was written. After ErrOutcomeUnknown, reload the session to find out whether the write
// was applied.
func (m *Manager) Commit(ctx context.Context, s *Session, opts CommitOptions) error {
	fork := s.fork()
	if fork.base == nil {
		return m.saveNew(ctx, s, fork.draft)
	}
	defer s.join(fork, fork.state)
	if !fork.hasChanges() && opts.IfMatch == 0 && !opts.Release {
		return nil
	}
	saved, err := m.save(ctx, fork, opts, func(next *proto.Session) (edit, error) {
		return fork.edit, m.checkConflict(fork, fork.record, next, opts)
	})
	if err != nil {
		return fmt.Errorf("saving the session: %w", err)
	}
	fork.rebase(saved)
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
	load.Began = cmp.Or(load.Began, m.Begin(m.records.Now()))
	loaded, err := m.loadInto(ctx, new(Session), id, load)
	if err != nil {
		return nil, err
	}
	if opts.Lease != 0 { // only a request that may save gets the lock, and save checks the token
		loaded.access = max(loaded.access, maySave)
	}
	opts.once = true
	saved, err := m.save(ctx, loaded, opts, func(next *proto.Session) (edit, error) {
		attempt := &Session{state: loaded.state}
		attempt.record = next.Clone() // change may retain the session
		if err := change(attempt); err != nil {
			return edit{}, err
		}
		made := attempt.fork()
		return made.edit, m.checkConflict(made, loaded.record, next, opts)
	})
	if err != nil {
		return nil, fmt.Errorf("saving the session: %w", err)
	}
	loaded.rebase(saved)
	return loaded, nil
}

// mutation returns the edit to apply to next, a clone of the latest revision under the request's ID.
type mutation func(next *proto.Session) (edit, error)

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
	base, key := s.base, m.key(s.id)
	outdated := m.outdated(base)
	barrier := store.NewBarrier(m.records.Store)
	var refusal error // from mutate; may be an application error, so Retry must not interpret it
	written, err := m.transact(ctx, func(tx *txn) (err error) {
		reload := outdated || tx.Level == Latest
		if touched := m.touchedSince(key, base); touched != nil && !outdated && refusal == nil {
			base = touched
			reload = false
		}
		if reload {
			before := base
			if base, err = m.fetch(ctx, key, m.want(Latest)); err != nil || refusal != nil && base.CAS == before.CAS {
				return goneIfNotFound(err)
			}
			refusal = nil
		}
		if hasSaved(base.Value.Session, opts.Request) {
			if !reload { // the barrier covers only what was read from the store
				return record.ErrStale
			}
			refusal = record.ErrApplied
			return record.AwaitDurable(ctx, barrier)
		}
		records, err := m.writable(ctx, base, s.accessTo(base.Value))
		if err != nil {
			return err
		}
		writes, err := m.revise(records, opts, lease, mutate)
		// A lease does not prove that base is current: another node may have taken it over.
		switch isNewest := reload || s.lease != nil && !s.hasChanges(); {
		case len(writes) > 0:
			for _, w := range writes {
				tx.stage(w)
			}
			tx.CallerPropagates = writes[0].Value.Changed == base.Value.Changed // a mere release need not wait
			if opts.once {
				return tx.applyOnce(ctx, s.access)
			}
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
	return cmp.Or(written, saved), cmp.Or(err, refusal)
}

// saveLocked saves a session locked by another request. It waits for the lease and releases it in the same write.
func (m *Manager) saveLocked(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (*storedRevision, error) {
	lease, err := m.Locker().Acquire(ctx, s.id, LeaseOptions{
		Proof: s.Proof(), Wait: opts.Wait, Passive: opts.Passive,
	})
	if err != nil {
		return nil, err
	}
	defer lease.Release(ctx) //nolint:errcheck // a no-op unless the save fails
	opts.Release = true
	return m.save(ctx, lease.session, opts, mutate)
}

// revise returns the writes that apply mutate to records, or none if there is nothing to write.
func (m *Manager) revise(records chain, opts CommitOptions, lease heldLease, mutate mutation) ([]revisionWrite, error) {
	next := make([]*proto.Session, len(records))
	for i, entry := range records {
		next[i] = entry.Value.Clone()
	}
	made, err := mutate(next[0])
	if err := cmp.Or(err, made.checkPrecedes(records)); err != nil {
		return nil, err
	}
	if len(records) > 1 {
		made.timeouts = timeouts{} // they only repeat the old ones, which the login may have changed
	}
	now := m.records.Now()
	changed := made.protect(next[0], now)
	for _, rec := range next {
		changed = made.applyTo(rec) || changed
	}
	current := next[len(next)-1]
	if changed || lease.token != 0 {
		err = cmp.Or(checkAttributes(current.Attributes),
			m.Locker().checkLease(records.last().Value.key, current, lease))
	}
	if err != nil || !changed && !lease.release {
		return nil, err
	}
	rememberSave(next[0], opts.Request)
	if opts.Visited {
		current.FirstIdle = 0
	}
	if !opts.Passive {
		current.LastAccess = later(current.LastAccess, now)
	}
	writes := make([]revisionWrite, len(records))
	for i, base := range records {
		key := base.Value.key
		writes[i] = m.newWrite(key, base, next[i], m.stampSave(key, next[i], changed, lease)...)
		// A release succeeds even if MaxBytes has been lowered.
		if err := m.checkSize(len(writes[i].Encoded)); err != nil && changed {
			return nil, err
		}
	}
	return writes, nil
}

// stampSave gives next its version, releases the lease if the save does so, and returns the notifications to publish.
func (m *Manager) stampSave(key proto.Key, next *proto.Session, changed bool, lease heldLease) []proto.Notification {
	var notifications []proto.Notification
	if changed {
		notifications = append(notifications, m.stampChange(key, next, false))
	} else {
		m.stamp(next)
	}
	if next.End != nil { // an alias has no lease and no subscribers
		return nil
	}
	if lease.release {
		had := next.Lease
		m.Locker().passTo(lease.nextHolder)(next)
		notifications = append(notifications, leaseNotification(key, had, next))
	}
	return notifications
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

func (m *Manager) checkSize(encoded int) error {
	if encoded > m.settings.MaxBytes {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrTooLarge, encoded, m.settings.MaxBytes)
	}
	return nil
}

// nextRecord returns a clone of a record with a new version written by this node.
func (m *Manager) nextRecord(entry *storedRevision) *proto.Session {
	next := entry.Value.Clone()
	m.stamp(next)
	return next
}
