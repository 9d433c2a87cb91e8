package session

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

// CommitOptions are the conditions of a save.
type CommitOptions struct {
	// IfMatch is the version that the session must have. Zero accepts any version.
	IfMatch proto.Version
	// Conflict overrides the setting of the manager.
	Conflict Conflict
	// Passive saves do not extend the session.
	Passive bool
	// Wait limits how long the save waits if another request has locked the session; see LeaseOptions.
	Wait time.Duration
	// Lease is the token of a client's lease, from [Locker.AcquireForClient]. Leave it zero for the session of a [Lease].
	Lease proto.Version
	// Release releases the lease in the same write.
	Release bool

	behind  bool // as in LeaseOptions
	visited bool // the request's cookie names this session

	operation *record.Operation                             // what the save must apply only once; nil for none
	show      func(saved *record.Entry[*revision]) *Session // makes the result of the operation
}

// Commit saves the changes of s. It merges them into the newest revision, so that changes of other requests are kept. Then s
// shows the result. If the session comes from Start, the first Commit creates it in the store. If nothing has changed, Commit
// writes nothing.
//
// Commit fails with a ConflictError, ErrGone, ErrLocked, ErrLeaseLost, ErrTooLarge, ErrTooMany, ErrInvalid or an error of the
// store. Nothing was written then, except perhaps after ErrOutcomeUnknown: load the session again to see whether the change was
// saved.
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
		if err := m.catchUp(ctx, fork.key(m), opts.Wait); err != nil {
			return err
		}
	}
	mutate := func(next *proto.Session) (bool, error) { return m.merge(fork, fork.record, next, opts) }
	var saved *record.Entry[*revision]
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
	fork.state = state{id: fork.id, secret: fork.secret, record: fork.recordAfter(saved), base: saved, lease: fork.lease}
	if opts.Release {
		fork.dropLease()
	}
	return nil
}

// Update loads a session, calls change, and saves the changes that this function has made. If another writer comes first, Update
// calls change again on the newest revision. If change returns an error for the newest revision, Update writes nothing and
// returns this error. Other errors are as for Load and Commit.
func (m *Manager) Update(ctx context.Context, id string, load LoadOptions, opts CommitOptions, change func(*Session) error) (*Session, error) {
	if opts.Lease == 0 {
		if err := m.catchUp(ctx, m.key(id), opts.Wait); err != nil {
			return nil, err
		}
	}
	load.lease = opts.Lease
	loaded, err := m.Load(ctx, id, load)
	if err != nil {
		return nil, err
	}
	var made *Session // the latest attempt
	show := func(saved *record.Entry[*revision]) *Session {
		made.record = loaded.record
		updated := view(id, saved)
		updated.record = made.recordAfter(saved)
		return updated
	}
	opts.operation, opts.show = record.OperationFrom(ctx), show
	saved, err := m.save(ctx, loaded, opts, func(next *proto.Session) (bool, error) {
		// change gets a clone of the record, because it may keep the session after it has returned.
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

// mutation changes a copy of a record and reports whether its content is different now.
type mutation func(next *proto.Session) (changed bool, err error)

// save writes a change of a session to the store:
//
//   - Make the change on a copy of the revision that the request has loaded.
//   - Write the copy, if the store still has that revision. This updates the memory of this node and sends news to the others.
//   - If another writer came first, start again with the newest revision.
//
// It returns the revision that is then in the store. If another request has locked the session, save waits for the lock.
func (m *Manager) save(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (saved *record.Entry[*revision], err error) {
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
		defer func() { s.lease.endSave(opts.Release && saved != nil, err) }() // also if mutate panics
	}
	base, key := s.base, s.key(m)
	outdated := base != nil && (base.Value.superseded || s.record.Successor != nil)
	keptOldID := false
	barrier := store.NewBarrier(m.records.Store)
	var refusal error // of mutate. It may come from the application, so Retry must not interpret it
	err = record.Retry(ctx, func(level record.Level) (err error) {
		reload := outdated || level == record.Latest
		if reload {
			before := base
			if base, err = m.newest(ctx, key); err != nil || refusal != nil && base.CAS == before.CAS {
				return err
			}
			refusal, key = nil, base.Value.key
		}
		next, notifications, err := m.revise(s, base, opts.Passive, lease, mutate)
		// A lease does not prove that base is current: another node may have taken it over.
		switch isNewest := reload || base == nil || s.lease != nil && !s.hasChanges(); {
		case next != nil:
			// If a login has replaced the ID, write there first: the write below may pass the lease to a request that
			// reads it.
			if key.ID != s.id && lease.token != 0 && !keptOldID {
				keptOldID = true
				m.saveUnderOldID(ctx, s.id, mutate)
			}
			saved, err = m.writeOnce(ctx, &opts, key, base, next, notifications...)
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

// saveLocked saves a session that another request has locked. It waits for the lease, and releases it with the save.
func (m *Manager) saveLocked(
	ctx context.Context, s *Session, opts CommitOptions, mutate mutation,
) (*record.Entry[*revision], error) {
	lease, err := m.Locker().Acquire(ctx, s.key(m).ID, LeaseOptions{saving: true, loaded: true, Wait: opts.Wait, Passive: opts.Passive, behind: opts.behind})
	if err != nil {
		return nil, err
	}
	defer lease.Release(ctx) // needed only if the save fails; otherwise the save releases the lease
	opts.Release = true
	return m.save(ctx, lease.session, opts, mutate)
}

// revise makes a change on a copy of base. If base is nil, it uses the record of a new session. It returns the changed copy and
// the news for the other nodes, or nil if there is nothing to write.
func (m *Manager) revise(
	s *Session, base *record.Entry[*revision], passive bool, lease heldLease, mutate mutation,
) (*proto.Session, []proto.Notification, error) {
	if s.record.Successor != nil && lease.token == 0 {
		return nil, nil, ErrReplaced
	}
	key, record := s.key(m), s.record
	if base != nil {
		key, record = base.Value.key, base.Value.record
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
	var news []proto.Notification
	if changed {
		news = append(news, m.stampChange(key, next, base == nil))
	} else {
		m.stamp(next)
	}
	if !passive {
		next.LastAccess = later(next.LastAccess, m.records.Now())
	}
	if lease.release {
		had := next.Lease
		m.Locker().passTo(lease.nextHolder)(next)
		news = append(news, leaseNews(key, had, next))
	}
	return next, news, nil
}

// stamp makes record a new revision, written by this node.
func (m *Manager) stamp(record *proto.Session) {
	record.Stamp(m.records.Clock.Next(record.Version), m.records.Writer)
}

// stampChange makes record a new revision with changed content. It returns the event for clients that follow the session.
func (m *Manager) stampChange(key proto.Key, record *proto.Session, isNew bool) proto.Event {
	event := proto.Event{Key: key, Cause: proto.Changed, Previous: record.Changed, User: record.User}
	if isNew {
		event.Cause, event.Previous = proto.Created, 0
	}
	m.stamp(record)
	record.Changed, record.Route = record.Version, m.records.Node
	event.Version = record.Version
	return event
}

// dependsOnRevision reports whether a change that has failed with err may succeed on a newer revision.
func dependsOnRevision(err error) bool {
	return errors.Is(err, ErrConflict) || errors.Is(err, ErrLocked) || errors.Is(err, ErrLeaseLost)
}

// writeOnce is like write. If the save must be applied only once, it writes the memory of the operation in the same step.
func (m *Manager) writeOnce(
	ctx context.Context, opts *CommitOptions, key proto.Key, base *record.Entry[*revision], rec *proto.Session, news ...proto.Notification,
) (*record.Entry[*revision], error) {
	if opts.operation == nil {
		return m.write(ctx, key, base, rec, news...)
	}
	memory, err := opts.operation.Prepare(ctx, opts.show(&record.Entry[*revision]{Value: newRevision(key, rec)}))
	if err != nil {
		return nil, err
	}
	saved, err := m.writeWith(ctx, memory, key, base, rec, news...)
	if err == nil {
		opts.operation.Applied()
	}
	return saved, err
}

// write writes a stamped record to the store. The record replaces base, or is new if base is nil. write keeps a copy in memory
// and sends news to the other nodes. It fails with store.ErrConflict if the store has another revision than base.
func (m *Manager) write(
	ctx context.Context, key proto.Key, base *record.Entry[*revision], record *proto.Session, news ...proto.Notification,
) (*record.Entry[*revision], error) {
	return m.writeWith(ctx, nil, key, base, record, news...)
}

// writeWith is like write. The store makes the other changes in the same step.
func (m *Manager) writeWith(
	ctx context.Context, others []store.Change, key proto.Key, base *record.Entry[*revision], rec *proto.Session, news ...proto.Notification,
) (*record.Entry[*revision], error) {
	encoded := rec.Encode()
	if rec.Changed == rec.Version { // an access or a lease is written even if MaxBytes is lower now
		if err := m.checkSize(len(encoded)); err != nil {
			return nil, err
		}
	}
	next := newRevision(key, rec)
	write := record.Write[*revision]{
		Key: key, Base: base, Value: next, Encoded: encoded, Notifications: news, Once: true,
		TTL:     m.ttl(next),
		Durable: rec.Lease != nil || base != nil && base.Value.record.Lease != nil,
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
	if !newest {
		saved.Value = newRevision(key, rec) // next may be in the cache
		saved.Value.superseded = true
	}
	if base != nil && base.Value.record.Lease != nil && rec.Lease == nil {
		m.locks.queues.wake(key)
	}
	m.watch(saved.Value)
	return saved, nil
}

func (m *Manager) checkSize(encoded int) error {
	if encoded > m.settings.MaxBytes {
		return fmt.Errorf("%w: %d bytes, at most %d are allowed", ErrTooLarge, encoded, m.settings.MaxBytes)
	}
	return nil
}

// ttlSlack is how long the store keeps the record of a session after the session has expired. In this time, a node can still send
// the news of the end.
const ttlSlack = time.Minute

// ttl returns after which time the store may remove the record, if no node has deleted it. The session itself ends by the limits
// in its record.
func (m *Manager) ttl(r *revision) time.Duration {
	deadline, ok := r.deadline()
	if !ok {
		return store.Forever
	}
	return max(deadline.Sub(m.records.Now()), 0) + ttlSlack
}

// nextRecord returns a copy of a record, stamped as the next write of this node.
func (m *Manager) nextRecord(copy *record.Entry[*revision]) *proto.Session {
	next := copy.Value.record.Clone()
	m.stamp(next)
	return next
}
