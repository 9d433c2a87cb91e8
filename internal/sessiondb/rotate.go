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

// Login describes a rotation. The zero value is a mere rotation, which keeps the user and the absolute deadline.
type Login struct {
	User  string // at most 256 bytes
	Label string // as in Draft
	// Unnamed marks a login with an empty User, for applications that name the user later or never.
	Unnamed bool
	// Remember makes the new cookie persistent. Otherwise it is like the old one, unless the session starts over.
	Remember bool
	// LogoutOthers also revokes the user's other sessions, and grants the old secret no grace period.
	LogoutOthers bool
	// Unbind logs the user out and keeps the values. Requests that began earlier can then no longer save.
	// It excludes User and LogoutOthers.
	Unbind bool
	// Change, if set, takes the place of the view's unsaved changes. It edits the state from which the session
	// continues, and is called again if another request saves first.
	Change func(*Session) error

	Secret  Secret // as in Draft
	Request string // as in Draft

	IfMatch, Lease proto.Version // as in CommitOptions
	Wait           time.Duration // as in CommitOptions
	// Check, if set, detects conflicts for Change. It is not called if the session starts over.
	Check func(latest *Session) error
}

// authenticates reports whether l is a login rather than a mere rotation.
func (l Login) authenticates() bool { return l.User != "" || l.Unnamed }

// Rotate saves s under a new secret and ID. Call it on every login to prevent session fixation and invalidate a stolen
// secret. A login restarts the absolute timeout. The session's lock moves to the new ID. unconfirmed is as for Delete.
//
// If another request rotated the session first, s never gains access to the result, because the old secret may be
// compromised. A login then creates a separate session from the old state, so a user who repeats a login after a lost
// response is logged in and keeps their values. A mere rotation returns ErrReplaced.
//
// After a change of user, a logout or expiry, the new session has only the unsaved changes in s.
//
// Rotate returns ErrInvalid if s was loaded by ID and has no secret; see [Session.Authenticate]. Other errors are as
// for Commit.
func (m *Manager) Rotate(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	if s.Token().Secret == "" {
		return nil, fmt.Errorf("%w: rotation requires the session's current secret", ErrInvalid)
	}
	return (&transition{m: m, Login: login}).run(ctx, s)
}

// SetUser is like a login that keeps the secret. It returns ErrNotFresh unless the same request has issued that secret.
// login.Unbind works with any secret.
func (m *Manager) SetUser(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	return (&transition{m: m, Login: login, inPlace: true}).run(ctx, s)
}

// transition is a write that gives a session an ID or a user: a creation, a rotation or a login. It commits the
// session, the record of its old ID and the user's list in one transaction.
type transition struct {
	Login
	m        *Manager
	creation bool // for Commit
	inPlace  bool // for SetUser

	view   *Session // a fork with the request's changes
	secret Secret
	key    proto.Key // of the resulting session

	effects
}

// effects is what remains to be done once the transaction of a transition is committed.
type effects struct {
	existing    *storedRevision      // the result of an earlier attempt of the same request
	startsOver  bool                 // the session inherits nothing
	invalidated []proto.Notification // for the peers to confirm
	evicted     []string             // the sessions to delete
	others      []proto.UserSession  // the user's other sessions
	lockedID    string               // the session that keeps the request's lock, if that does not move
}

// run performs the transition and updates s with the result.
func (t *transition) run(ctx context.Context, s *Session) (unconfirmed []string, err error) {
	if err := checkUser(t.User, t.Label); err != nil {
		return nil, err
	}
	ctx, span := tracing.Start(ctx, "save session")
	defer span.End()
	began := t.m.Begin(t.m.records.Now())
	t.view = s.fork()
	defer s.join(t.view, t.view.state)
	t.chooseID()
	saved, err := t.commitOrWait(ctx)
	if err != nil {
		span.Fail(err)
		return nil, fmt.Errorf("saving the session: %w", err)
	}
	if t.Remember || t.startsOver {
		s.Remember(t.Remember)
	}
	next := view(saved).state
	next.secret = t.secret
	if !t.inPlace || t.User != "" || t.view.access == mayBind { // the retry of a bind may have an outdated proof
		next.access = mayBind
	}
	if saved.Value.Lease != nil {
		next.lease = t.view.lease
	}
	t.cleanUp(ctx, saved.Value.User, began)
	t.view.state = next
	if len(t.invalidated) == 0 {
		return nil, nil
	}
	return t.m.records.Confirm(ctx, t.invalidated...), nil
}

// chooseID sets the secret and the key of the resulting session.
func (t *transition) chooseID() {
	s := t.view
	switch {
	case t.inPlace, s.base == nil && t.Secret == "": // no browser has the secret of an unsaved session
		t.secret = s.secret
		t.key = t.m.key(s.id)
		return
	case t.Secret == "":
		t.secret = t.m.opts.NewSecret()
	default:
		t.secret = t.Secret
	}
	t.key = t.m.key(t.secret.ID())
}

// commitOrWait is like commit, but acquires the session's lock if that is necessary.
func (t *transition) commitOrWait(ctx context.Context) (*storedRevision, error) {
	s := t.view
	if s.lease != nil || t.Lease != 0 {
		return t.commit(ctx, s.lease)
	}
	saved, err := t.commit(ctx, nil)
	if !errors.Is(err, ErrLocked) {
		return saved, err
	}
	lease, err := t.m.Locker().Acquire(ctx, s.id, LeaseOptions{Wait: t.Wait})
	switch {
	case err == nil:
		defer lease.Release(ctx) //nolint:errcheck // on failure the lease expires
	case !errors.Is(err, ErrGone) && !errors.Is(err, ErrNotFound): // a session that has ended needs no lock
		return nil, err
	}
	return t.commit(ctx, lease)
}

// commit runs the transaction under lease, which may be nil, and returns the resulting session.
func (t *transition) commit(ctx context.Context, lease *Lease) (saved *storedRevision, err error) {
	held := heldLease{token: t.Lease}
	if lease != nil {
		if held, err = lease.beginSave(false); err != nil {
			return nil, err
		}
		defer func() { lease.endSave(false, err) }()
	}
	if lease != nil && !t.inPlace {
		finishMove := lease.beginMove(t.key)
		defer func() { finishMove(saved != nil && saved.Value.Lease != nil) }()
	}
	saved, err = t.m.transact(ctx, func(tx *txn) error {
		t.effects = effects{}
		err := t.prepare(ctx, tx, held)
		tx.CallerPropagates = len(t.invalidated) > 0
		return tx.refuse(err)
	})
	if errors.Is(err, ErrOutcomeUnknown) && t.Secret == "" && t.authenticates() && !t.inPlace {
		cas := store.Absent // a repeated login replaces the session
		if t.view.base == nil {
			cas = store.Any
		}
		t.m.abandon(t.key, cas)
	}
	if saved != nil && (t.view.base == nil || t.startsOver) {
		t.m.created.Add(1)
	}
	return cmp.Or(saved, t.existing), err
}

// cleanUp ends the sessions that a committed transition has displaced. It is best effort: a session over the limit
// stays listed until it is deleted, so the next login evicts it again.
func (t *transition) cleanUp(ctx context.Context, user string, began proto.Version) {
	m := t.m
	ctx = record.WithoutOperation(ctx)
	for _, id := range t.evicted {
		if _, err := m.delete(ctx, id, &deletion{began: began}); err != nil && !errors.Is(err, ErrNotFound) {
			break
		}
	}
	if t.Lease != 0 && t.lockedID != "" { // only now, or a waiter could lock a session that is being evicted
		_ = m.Locker().Release(ctx, t.lockedID, t.Lease)
	}
	if t.LogoutOthers {
		m.Users().clearLater(user, t.others)
	} else {
		m.Users().pruneLater(user, t.others)
	}
}
