package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// rotateGrace is how long a rotated session stays readable under its old ID.
const rotateGrace = 10 * time.Second

// Login identifies the user of a session being rotated. The zero value keeps the current user.
type Login struct {
	User  string // at most 256 bytes
	Label string // as in Draft
	// Unnamed marks a login with an empty User, for applications that do not disclose the user name.
	Unnamed bool
	// Remember makes the new cookie persistent. Otherwise it is like the old one, unless the user changes.
	Remember bool
}

// Rotate saves s under a new secret and ID. Call it on every login to prevent session fixation and invalidate a stolen
// secret. unconfirmed is as for Delete.
//
// Requests that loaded the session earlier can still save: their changes go to the new ID, but they never learn it or
// the new secret. For ten seconds, loading the old ID returns a read-only view of the old state. After that, or once
// the session is gone, the old ID is invalid.
//
// If another request rotated the session first, s never gains access to the result, because the old secret may be
// compromised. A login then creates a separate session from the old state plus the changes in s, so a user who repeats
// a login after a lost response is logged in and keeps their values. Without a login, Rotate returns ErrReplaced.
//
// A login by a different user is not a rotation: it deletes the session, and starts a new one that has only the unsaved
// changes in s.
//
// Rotate returns ErrInvalid if s was loaded by ID and has no secret; see [Session.Authenticate]. Other errors are as
// for Commit.
func (m *Manager) Rotate(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	if err := checkUser(login.User, login.Label); err != nil {
		return nil, err
	}
	otherUser := s.changesUser(login)
	defer func() {
		if err == nil && (login.Remember || otherUser) {
			s.Remember(login.Remember)
		}
	}()
	if !otherUser && s.loginBeforeSave(login) { // no client has the secret yet
		return nil, m.Commit(ctx, s, CommitOptions{})
	}
	fork := s.fork()
	defer s.join(fork, fork.state)
	if fork.secret == "" {
		return nil, fmt.Errorf("%w: rotation requires the session's current secret", ErrInvalid)
	}
	if otherUser {
		return m.switchUser(ctx, fork, login)
	}
	if fork.replaced() {
		return nil, m.loginAgain(ctx, fork, login)
	}
	if fork.lease == nil {
		if err := m.awaitWriteBehind(ctx, fork.base.Value.key, 0); err != nil {
			return nil, err
		}
	}
	secret := m.opts.NewSecret()
	r := &rotation{session: fork, login: login, old: fork.base, lease: fork.lease, binding: &binding{
		name:     cmp.Or(login.User, fork.base.Value.User),
		secret:   secret,
		session:  proto.UserSession{ID: secret.ID(), Label: login.Label, Bound: m.records.Now()},
		replaces: fork.base.Value.key.ID,
	}}
	err = m.rotateAtomically(ctx, r)
	if errors.Is(err, errStepwise) {
		err = m.moveToNewID(ctx, r)
	}
	if r.lease != nil && fork.lease == nil {
		defer r.lease.Release(ctx) // on failure the lease expires
	}
	if err != nil {
		if err = m.undoRotation(ctx, r, err); errors.Is(err, ErrGone) {
			return nil, m.loginAgain(ctx, fork, login)
		}
		return nil, fmt.Errorf("rotating the session ID: %w", err)
	}
	if r.lease != nil {
		r.lease.moveTo(r.next.Value.key)
	}
	fork.state = state{
		id: r.binding.session.ID, secret: r.binding.secret,
		record: r.next.Value.Session, base: r.next, lease: fork.lease,
	}
	return m.records.Confirm(ctx, r.retired), nil
}

// rotation holds the state of an ID rotation in progress.
type rotation struct {
	session *Session // a fork with the request's changes
	login   Login
	binding *binding        // the new ID and secret, and the edit to the user's list
	old     *storedRevision // the record under the old id
	next    *storedRevision // the record under the new id; nil until it is written
	lease   *Lease          // held by the request or acquired by the rotation; may be nil

	retired proto.Invalidate // invalidates the revisions that precede the alias
}

// maxLostRotations is the number of CAS conflicts after which a rotation acquires the lease. A rotation needs more
// writes than a save, so a few busy writers could otherwise starve it.
const maxLostRotations = 3

// moveToNewID writes the session under its new ID and then points the old record at it. It repeats both steps if the
// old record changes in between.
//
// This is not a plain [record.Retry]: a conflict on the new record is final, and contention is resolved by acquiring
// the lease rather than by backing off.
func (m *Manager) moveToNewID(ctx context.Context, r *rotation) error {
	for attempt := 1; ; attempt++ {
		overtaken := false
		err := m.writeSuccessor(ctx, r)
		if err == nil {
			err = m.writeAlias(ctx, r)
			overtaken = errors.Is(err, store.ErrConflict)
		}
		switch {
		case errors.Is(err, ErrLocked), overtaken && r.lease == nil && attempt >= maxLostRotations:
			if r.lease, err = m.Locker().Acquire(ctx, r.old.Value.key.ID, LeaseOptions{saving: true}); err != nil {
				return err
			}
			if r.lease.session.replaced() { // the lease followed another login, whose session is off limits
				return ErrReplaced
			}
			r.old = r.lease.session.base
		case overtaken:
			newest, err := m.read(ctx, r.old.Value.key, Latest)
			if err != nil {
				return err
			}
			r.old = newest
		default:
			return err
		}
	}
}

// undoRotation rolls back a rotation that failed with err: it deletes the new record and restores the user's session
// list. It returns the error to report.
func (m *Manager) undoRotation(ctx context.Context, r *rotation, err error) error {
	if r.next != nil && !errors.Is(err, ErrOutcomeUnknown) {
		// If the delete fails, the record lingers until it expires. That is harmless, since no client has its secret.
		_ = m.table.Delete(ctx, r.next.Value.key, store.Any, nil)
	}
	err = goneIfNotFound(err)
	m.Users().unbind(r.binding, err)
	if errors.Is(err, ErrGone) {
		r.binding.relisting.Wait() // loginAgain updates the same list
	}
	return err
}

// writeSuccessor adds the new ID to the user's list, and writes the session under it.
func (m *Manager) writeSuccessor(ctx context.Context, r *rotation) error {
	for {
		record, err := m.successor(r)
		if err != nil {
			return err
		}
		if r.binding.name != "" {
			if err := m.Users().bind(ctx, r.binding); err != nil {
				return err
			}
		}
		key, event := m.stampSuccessor(r, record)
		next, err := m.write(ctx, key, r.next, record, idempotency{}, store.Durable, event)
		if err == nil {
			r.next = next
			return nil
		}
		if err := m.tryNewID(r.binding, err); err != nil {
			return err
		}
	}
}

// successor returns the content of the record under the new ID, which includes the request's changes.
func (m *Manager) successor(r *rotation) (*proto.Session, error) {
	record := r.old.Value.Clone()
	if record.Successor != nil {
		return nil, ErrReplaced
	}
	// With nothing to save, a client lease can carry over to the new record. A node's lease must be released first, or
	// a request for the new ID on that node would use it concurrently with its holder.
	if r.lease != nil || r.session.hasChanges() || record.Lease != nil && record.Lease.Writer != 0 {
		var lease heldLease
		if r.lease != nil {
			lease.token = r.lease.token
		}
		if err := m.Locker().checkLease(r.old.Value.key, record, lease); err != nil {
			return nil, err
		}
	}
	r.session.changes.applyTo(record)
	r.session.timeouts.applyTo(record)
	record.FirstIdle = 0
	record.LastAccess = later(record.LastAccess, m.records.Now())
	return record, checkAttributes(record.Attributes)
}

// stampSuccessor is like stampChange for the record under the new ID, whose key it returns. A login adopts the user's
// current epoch. Any other rotation keeps the old epoch, so that an earlier RevokeAll still applies.
func (m *Manager) stampSuccessor(r *rotation, record *proto.Session) (proto.Key, proto.Event) {
	if r.login.User != "" {
		record.User, record.UserEpoch = r.login.User, r.binding.epoch
	}
	key := m.key(r.binding.session.ID)
	return key, m.stampChange(key, record, r.next == nil)
}

// writeAlias points the old record at the new one.
func (m *Manager) writeAlias(ctx context.Context, r *rotation) error {
	alias, event := m.alias(r, r.next.Value.Session)
	if _, err := m.rewrite(ctx, r.old, alias, event); err != nil {
		return err
	}
	m.Users().bound(ctx, r.binding)
	return nil
}

// alias returns the record that points the old ID at successor, and its event. It sets r.retired.
func (m *Manager) alias(r *rotation, successor *proto.Session) (*proto.Session, proto.Event) {
	alias := m.nextRecord(r.old)
	alias.Lease = successor.Lease
	if alias.Lease != nil && alias.Lease.Writer != 0 {
		alias.Lease = nil // only clients look up a lease under the old ID
	}
	alias.Successor = &proto.Successor{ID: r.binding.session.ID, Until: m.records.Now().Add(rotateGrace)}
	r.retired = proto.Invalidate{Key: r.old.Value.key, Version: alias.Version}
	return alias, proto.Event{
		Key: r.old.Value.key, Cause: proto.Rotated, Version: alias.Version, Previous: alias.Changed, User: alias.User,
	}
}

// replaced reports whether s was loaded by an ID that has been rotated. This includes a view whose save followed the
// rotation, since the request still knows only the old secret.
func (s *Session) replaced() bool {
	return s.record.Successor != nil || s.base != nil && s.base.Value.key.ID != s.id
}

// loginAgain handles a login on a rotated ID by replacing s with a new session seeded from the old record. It returns
// ErrGone if that record is no longer readable.
func (m *Manager) loginAgain(ctx context.Context, s *Session, login Login) error {
	if login.User == "" && !login.Unnamed {
		return ErrReplaced
	}
	// The successor may be gone: with a limit of one session per user, the second of three logins evicts the first.
	old, err := m.readOldID(ctx, s.id)
	if err != nil {
		return err
	}
	again, err := m.Start(Draft{User: login.User, Label: login.Label})
	if err != nil {
		return err
	}
	seed := old.Value
	again.record.Idle = seed.Idle
	again.record.Absolute = seed.Absolute
	again.record.Attributes = seed.Attributes
	if err := m.createWithChanges(ctx, again, s); err != nil {
		return err
	}
	s.state = again.state
	return nil
}

// createWithChanges saves the new session next with the unsaved changes in s, so that its state can replace that of s.
func (m *Manager) createWithChanges(ctx context.Context, next, s *Session) error {
	next.changes, next.timeouts = s.changes, s.timeouts
	err := m.Commit(ctx, next, CommitOptions{})
	next.changes = nil // join takes an empty map for a failed save, and would repeat the additions
	return err
}

// Rotated reports whether the session has been rotated, or has ceased to exist, since s was loaded. If so, do not send
// a cookie for s: its old secret would overwrite the new cookie and log the user out.
//
// Rotated reads the store only if another node has just modified the session. It returns false if the store is
// unavailable.
func (m *Manager) Rotated(ctx context.Context, s *Session) bool {
	s = s.fork()
	if s.base == nil || s.replaced() {
		return s.base != nil
	}
	entry, ok := m.table.Peek(s.base.Value.key)
	if !ok || entry.Value.Version < s.record.Version {
		want := record.Want{Level: record.Session, After: s.record.Changed, Arrived: m.records.Now()}
		newest, err := m.get(ctx, s.base.Value.key, want)
		if err != nil {
			return errors.Is(err, ErrNotFound)
		}
		entry = newest
	}
	return entry.Value.Successor != nil
}
