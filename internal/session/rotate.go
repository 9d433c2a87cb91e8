package session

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

// rotateGrace is how long requests can still read a session under its old id.
const rotateGrace = 10 * time.Second

// Login names the user of a session that gets a new id. The zero value leaves the user as it is.
type Login struct {
	User  string // the user, at most 256 bytes
	Label string // as in Draft
	// Unnamed says that a user has logged in although User is empty, because the program keeps the name to itself.
	Unnamed bool
}

// Rotate saves the changes of s and gives the session a new secret, and so a new id. Call it at every login: an attacker who has
// planted or read the old secret cannot use it afterwards. unconfirmed is as for Delete.
//
// A request that has loaded the session before can still save its changes. The changes go to the session under the new id, but
// the request does not get the new id or secret. For ten seconds, a load by the old id returns the old state, which cannot be
// changed. After that, or when the session ends, the old id is invalid.
//
// If another request has rotated the session first, s never gets the session under the new id: the old secret may be in the hands
// of an attacker. A login then makes a separate session from the state that the old id still shows, with the changes of s. So a
// user who sends a login twice, because the first answer was lost, is logged in and keeps the values. If no user has logged in,
// Rotate fails with ErrReplaced.
//
// Rotate fails with ErrInvalid if s has no secret, because it was loaded by its id alone; see [Session.Authenticate]. Otherwise it
// fails as Commit does.
func (m *Manager) Rotate(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	if err := checkUser(login.User, login.Label); err != nil {
		return nil, err
	}
	if s.loginBeforeSave(login) { // no client has the secret yet
		return nil, m.Commit(ctx, s, CommitOptions{})
	}
	fork := s.fork()
	defer s.join(fork, fork.state)
	if fork.secret == "" {
		return nil, fmt.Errorf("%w: rotation requires the session's current secret", ErrInvalid)
	}
	if fork.replaced() {
		return nil, m.loginAgain(ctx, fork, login)
	}
	if fork.lease == nil {
		if err := m.catchUp(ctx, fork.base.Value.key, 0); err != nil {
			return nil, err
		}
	}
	secret, err := newSecret(m.opts.Rand)
	if err != nil {
		return nil, err
	}
	r := &rotation{session: fork, login: login, old: fork.base, lease: fork.lease, binding: &binding{
		secret:   secret,
		session:  proto.UserSession{ID: secret.ID(), Label: login.Label, Bound: m.records.Now()},
		replaces: fork.base.Value.key.ID,
	}}
	err = m.moveToNewID(ctx, r)
	if r.lease != nil && fork.lease == nil {
		defer r.lease.Release(ctx) // if it fails, the lease ends by its time to live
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
	fork.state = state{id: r.binding.session.ID, secret: r.binding.secret, record: r.next.Value.record, base: r.next, lease: fork.lease}
	return m.records.Confirm(ctx, proto.Invalidate{Key: r.old.Value.key, Version: r.old.Value.record.Version}), nil
}

// rotation is a session that is getting a new id.
type rotation struct {
	session *Session // a fork, with the changes of the request
	login   Login
	binding *binding                 // the new id and secret, and the change of the user's list
	old     *record.Entry[*revision] // the record under the old id
	next    *record.Entry[*revision] // the record under the new id; nil until it is written
	lease   *Lease                   // the lease of the request, or a lease that the rotation has acquired; nil for none
}

// maxLostRotations is how often a rotation starts again because another writer came first. After that, the rotation acquires the
// lease, and the other writers wait. A rotation needs more writes than a save, so without a lease a few busy writers could delay
// it for ever.
const maxLostRotations = 3

// moveToNewID writes the session under its new id. Then it makes the old record point to the new one. If another writer changes
// the old record in between, moveToNewID repeats both steps.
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
			r.old = r.lease.session.base
		case overtaken:
			newest, err := m.get(ctx, r.old.Value.key, m.latest())
			if err != nil {
				return err
			}
			r.old = newest
		default:
			return err
		}
	}
}

// undoRotation cleans up after a rotation has failed with err: it removes the record under the new id, and corrects the list of
// the user. It returns the error for the caller.
func (m *Manager) undoRotation(ctx context.Context, r *rotation, err error) error {
	if r.next != nil && !errors.Is(err, ErrOutcomeUnknown) {
		// If the delete fails too, the record stays until it expires. This is safe, because no client has the secret.
		_ = m.table.Delete(ctx, r.next.Value.key, store.Any, nil)
	}
	if errors.Is(err, ErrNotFound) {
		err = ErrGone
	}
	if undone := m.Users().unbind(r.binding, err); errors.Is(err, ErrGone) {
		<-undone // loginAgain changes the same list
	}
	return err
}

// writeSuccessor writes the session, with the changes of the request, under the new id.
func (m *Manager) writeSuccessor(ctx context.Context, r *rotation) error {
	for {
		record := r.old.Value.record.Clone()
		if record.Successor != nil {
			return fmt.Errorf("%w: a concurrent request replaced its ID", ErrGone)
		}
		// If there is nothing to save, a client may keep its lease: the new record contains this lease too. The lease of a node must
		// end first. Otherwise a request by the new id would use it on that node, beside the request that has it.
		if r.lease != nil || r.session.hasChanges() || record.Lease != nil && record.Lease.Writer != 0 {
			var lease heldLease
			if r.lease != nil {
				lease.token = r.lease.token
			}
			if err := m.Locker().checkLease(r.old.Value.key, record, lease); err != nil {
				return err
			}
		}
		if err := m.Users().rebind(ctx, r.binding, record, r.login); err != nil {
			return err
		}
		r.session.changes.applyTo(record)
		r.session.timeouts.applyTo(record)
		if err := checkAttributes(record.Attributes); err != nil {
			return err
		}
		key := m.key(r.binding.session.ID)
		event := m.stampChange(key, record, r.next == nil)
		record.FirstIdle, record.LastAccess = 0, later(record.LastAccess, m.records.Now())
		next, err := m.write(ctx, key, r.next, record, event)
		if err == nil {
			r.next = next
			return nil
		}
		if err := m.tryNewID(r.binding, err); err != nil {
			return err
		}
	}
}

// writeAlias makes the record under the old id point to the new one.
func (m *Manager) writeAlias(ctx context.Context, r *rotation) error {
	key, alias := r.old.Value.key, m.nextRecord(r.old)
	if alias.Lease = r.next.Value.record.Lease; alias.Lease != nil && alias.Lease.Writer != 0 {
		alias.Lease = nil // only clients look for a lease under the old id; nodes use the new record
	}
	alias.Successor = &proto.Successor{ID: r.binding.session.ID, Until: m.records.Now().Add(rotateGrace)}
	event := proto.Event{Key: key, Cause: proto.Rotated, Version: alias.Version, Previous: alias.Changed, User: alias.User}
	old, err := m.write(ctx, key, r.old, alias, event)
	if err != nil {
		return err
	}
	r.old = old
	m.Users().bound(ctx, r.binding)
	if alias.User != r.binding.name {
		m.Users().unlistLater(old.Value)
	}
	return nil
}

// rebind puts the session under its new id on the list of its user. A login gives the session the current epoch of the user.
// Without a login the session keeps its old epoch, so that an earlier RevokeAll still ends the session.
func (u UserIndex) rebind(ctx context.Context, b *binding, record *proto.Session, login Login) error {
	if b.name = cmp.Or(login.User, record.User); b.name == "" {
		return nil
	}
	if err := u.bind(ctx, b); err != nil {
		return err
	}
	if login.User != "" {
		record.User, record.UserEpoch = b.name, b.epoch
	}
	return nil
}

// replaced reports whether s was loaded by an id that a rotation has replaced. This includes a view whose save has followed the
// session to its new id: the request still knows only the old secret.
func (s *Session) replaced() bool {
	return s.record.Successor != nil || s.base != nil && s.base.Value.key.ID != s.id
}

// loginAgain logs a user in by an id that a rotation has replaced. It makes a new session from the state that the old id still
// shows, and puts it into s. It fails with ErrGone if the old id shows nothing any more.
func (m *Manager) loginAgain(ctx context.Context, s *Session, login Login) error {
	if login.User == "" && !login.Unnamed {
		return ErrReplaced
	}
	// The session under the new id may have ended: if users may have one session only, the second of three logins ends the first.
	old, err := m.get(ctx, m.key(s.id), m.latest())
	if errors.Is(err, ErrNotFound) || err == nil && !old.Value.shows(m.records.Now()) {
		return ErrGone
	}
	if err != nil {
		return err
	}
	again, err := m.Start(Draft{User: login.User, Label: login.Label})
	if err != nil {
		return err
	}
	shown := old.Value.record
	again.record.Idle, again.record.Absolute, again.record.Attributes = shown.Idle, shown.Absolute, shown.Attributes
	again.changes, again.timeouts = s.changes, s.timeouts
	if err := m.Commit(ctx, again, CommitOptions{}); err != nil {
		return err
	}
	s.state = again.state
	return nil
}

// Rotated reports whether the session has got a new secret since s was loaded. If so, do not send the client a cookie for s. This
// cookie would have the old secret. It would replace the new cookie, and the user would lose the login. Rotated also returns true
// if the session has ended.
//
// Rotated asks the store only if another node has just changed the session. It returns false if the store does not answer.
func (m *Manager) Rotated(ctx context.Context, s *Session) bool {
	s = s.fork()
	if s.base == nil || s.replaced() {
		return s.base != nil
	}
	copy, ok := m.table.Peek(s.base.Value.key)
	if !ok || copy.Value.record.Version < s.record.Version {
		newest, err := m.get(ctx, s.base.Value.key, record.Want{Level: record.Session, After: s.record.Changed, Arrived: m.records.Now()})
		if err != nil {
			return errors.Is(err, ErrNotFound)
		}
		copy = newest
	}
	return copy.Value.record.Successor != nil
}
