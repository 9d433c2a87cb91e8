package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/sessiondb/table/writequeue"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/monitor"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Rotate saves s under a new secret and ID. Call it on every login to prevent session fixation and invalidate a stolen
// secret. A login restarts the absolute timeout. The session's lock moves to the new ID. unconfirmed is as for Delete.
//
// If another request rotated the session first, s never gains access to the result, because the old secret may be
// compromised. A login then creates a separate session, from the state that s has loaded. A mere rotation returns
// ErrReplaced.
//
// After a change of user, the new session has only the unsaved changes in s. Otherwise, if anything that the request
// has read has changed or ended since, the new session continues from its snapshot. A login that
// would undo another request's logout returns ErrLoggedOut; see rules/origin.go.
//
// Rotate returns ErrInvalid if s was loaded by ID and has no secret; see [Session.Authenticate]. Other errors are as
// for Commit.
func (m *Manager) Rotate(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	if s.Token().Secret == "" {
		return nil, fmt.Errorf("%w: rotation requires the session's current secret", rules.ErrInvalid)
	}
	return m.transit(ctx, s, &rules.Transition{Proposal: rules.Proposal{Login: login}})
}

// SetUser is like a login that keeps the secret and the values. It returns ErrNotFresh unless the same request has
// issued that secret, or login has KeepSecret or Unbind.
func (m *Manager) SetUser(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	return m.transit(ctx, s, &rules.Transition{Proposal: rules.Proposal{Login: login}, InPlace: true})
}

// transit performs a transition and updates s with the result.
func (m *Manager) transit(ctx context.Context, s *Session, t *rules.Transition) (unconfirmed []string, err error) {
	if err := users.CheckName(t.User, t.Label); err != nil {
		return nil, err
	}
	if t.LogsOut() {
		ctx = monitor.ForLogout(ctx)
	}
	ctx, span := tracing.Start(ctx, "save session")
	defer span.End()
	began := m.Sessions.Begin(m.Now())
	fork := s.fork()
	t.Proposal = fork.propose(t.Login)
	t.Caller = m.Application
	t.Nonce = table.NewNonce()
	secret := t.View.Secret
	t.Key = m.Key(t.View.ID)
	// An unsaved session can keep the secret that Start has drawn, because no browser has seen it.
	if !t.InPlace && (!t.View.IsNew() || t.Secret != "") {
		secret = m.chooseSecret(t.Secret)
		t.Key = m.Key(secret.ID())
	}

	p, saved, err := m.commitOrWait(ctx, t, fork.lease)
	if t.MustEndSession(err) {
		unconfirmed, err = m.endInstead(ctx, s)
	}
	err = t.Lose(err)
	m.Reports.NoteRace(&t.Proposal, saved, &p.Verdict.Result, err)
	if err != nil {
		span.Fail(err)
		return unconfirmed, fmt.Errorf("saving the session: %w", err)
	}
	m.Reports.NoteUser(saved.Value.User)
	if !p.Repeated && !saved.Value.IsToken() && (t.View.IsNew() || p.StartsOver) {
		m.Reports.NoteCreation()
	}
	if t.Remember || p.StartsOver {
		s.Remember(t.Remember)
	}
	next := &Session{view: t.ViewAfter(p, table.ForRules(saved), secret, rand.Uint64())}
	if saved.Value.Lease != nil {
		next.lease = fork.lease
	}
	s.join(next, t.View)

	m.cleanUp(ctx, t, p, saved.Value.User, began)
	if len(p.Confirm) > 0 {
		unconfirmed = m.Records.Confirm(ctx, p.Confirm...)
	}
	if t.Release && t.Lease != 0 {
		_ = m.Locker().Release(ctx, t.Key.ID, t.Lease) // on failure the lease expires
	}
	return unconfirmed, nil
}

// endInstead ends the session of a logout that could not be saved. It returns a RaceError if that succeeds.
func (m *Manager) endInstead(ctx context.Context, s *Session) (unconfirmed []string, err error) {
	var deleted Deleted
	if s.Saved() { // otherwise the session had already ended when the request opened it
		deleted, err = m.DeleteWith(ctx, s.ID(), rules.DeleteOptions{Proof: s.Proof()})
	}
	if err != nil {
		return nil, err
	}
	endedEarlier := deleted.Last == nil // as after a double click
	lost := &rules.RaceError{Result: rules.Result{Outcome: rules.Ended}, Cause: rules.ErrGone, Unlisted: endedEarlier}
	return deleted.Unconfirmed, lost
}

// commitOrWait is like tryTransition, but acquires the session's lock if that is necessary. A logout never waits.
// held is the request's lease, or nil.
func (m *Manager) commitOrWait(
	ctx context.Context, t *rules.Transition, held *locks.Lease,
) (rules.Plan, *table.Entry, error) {
	p, saved, err := m.tryTransition(ctx, t, held)
	if !errors.Is(err, rules.ErrLocked) || t.Lock.Token != 0 || t.UnbindsUser() {
		return p, saved, err
	}
	lease, err := m.awaitLock(ctx, &t.Proposal, locks.Options{})
	switch {
	case errors.Is(err, rules.ErrGone), errors.Is(err, rules.ErrNotFound): // a session that has ended needs no lock
		return m.tryTransition(ctx, t, nil)
	case err != nil:
		return rules.Plan{}, nil, err
	}
	defer lease.Release(ctx) //nolint:errcheck // on failure the lease expires
	return m.tryTransition(ctx, t, lease.Lease)
}

// tryTransition runs the rules for a transition under lease, which may be nil.
func (m *Manager) tryTransition(
	ctx context.Context, t *rules.Transition, lease *locks.Lease,
) (p rules.Plan, saved *table.Entry, err error) {
	places, err := m.awaitUsers(ctx, t)
	if err != nil {
		return rules.Plan{}, nil, err
	}
	for _, own := range places {
		defer own.End()
	}
	t.Lock = rules.HeldLease{Token: t.Lease}
	if lease != nil {
		if t.Lock, err = lease.BeginSave(false); err != nil {
			return rules.Plan{}, nil, err
		}
		defer func() { lease.EndSave(false, err) }()
	}
	if lease != nil && !t.InPlace {
		finishMove := lease.BeginMove(t.Key)
		defer func() { finishMove(saved != nil && saved.Value.Lease != nil) }()
	}
	sent := false // whether an earlier attempt has tried to write a user
	p, saved, err = m.Sessions.Run(ctx,
		func(level Level) (rules.Fetched, error) {
			if sent {
				for _, own := range places {
					own.Conflicted()
				}
			}
			read, err := m.readForTransition(ctx, t, level)
			if err != nil {
				return read, err
			}
			return read, m.endTokenBeforeTransition(ctx, read.Chain, t)
		},
		func(read rules.Fetched) (rules.Plan, error) {
			p, err := m.Rules().Transition(read, t)
			sent = len(p.Users) > 0
			return p, err
		})
	if err == nil && len(p.Unlisted) > 0 {
		m.Sessions.Users.Unlistings.Complete(saved.Value.UserKey(), p.Unlisted)
	}
	if errors.Is(err, ErrOutcomeUnknown) && t.Secret == "" && t.Authenticates() && !t.InPlace {
		// The caller gets an error, so no browser will learn the new secret. If the login was applied to a stored
		// session, leave the result: a repeated login needs the chain to be live in order to keep the attributes. A
		// session without a predecessor is of no use to anyone, so end it in any case.
		cas := store.Absent
		if t.View.IsNew() {
			cas = store.Any
		}
		m.Sessions.Abandon(t.Key, cas)
	}
	return p, saved, err
}

// awaitUsers waits in the queue of each user record that a transition will write, judging by what the request has
// loaded.
func (m *Manager) awaitUsers(ctx context.Context, t *rules.Transition) ([]*writequeue.Place, error) {
	var loaded rules.Chain
	if !t.View.IsNew() {
		loaded = rules.Chain{t.View.Base}
	}
	user, previous := t.UserNames(loaded)
	queues := m.Sessions.Users.Writers
	var places []*writequeue.Place
	switch {
	case user == "":
	case t.LogsOut():
		places = append(places, queues.AwaitUrgent(ctx, m.UserKey(user)))
	default:
		own, err := queues.Await(ctx, m.UserKey(user))
		if err != nil {
			return nil, err
		}
		places = append(places, own)
	}
	if previous != "" { // two opposite changes of user cannot deadlock, because places time out
		places = append(places, queues.AwaitUrgent(ctx, m.UserKey(previous)))
	}
	return places, nil
}

// readForTransition reads the old ID, the new ID and the users. The first attempt starts from the revision that the
// request has loaded, and takes the new ID to be free. So a login takes two round trips: the read of the user, and the
// transaction.
func (m *Manager) readForTransition(
	ctx context.Context, t *rules.Transition, level Level,
) (read rules.Fetched, err error) {
	switch base := table.EntryOf(t.View.Base); {
	case t.OldID() == "" || base == nil && !t.Authenticates():
	case base != nil && level != Latest:
		read, err = m.Sessions.Reread(ctx, base, level)
	default:
		read, err = m.ReadChain(ctx, t.OldID(), t.View.Origin.ID, Latest)
	}
	if err != nil && !errors.Is(err, rules.ErrNotFound) {
		return read, err
	}
	if len(read.Chain) > 0 && read.Chain[0].Value.Superseded {
		return read, record.ErrStale
	}
	read.Current = level == Latest
	m.Locker().Inspect(&read, t.Lock)

	if level == Latest && !t.InPlace {
		taken, err := m.Sessions.Fetch(ctx, t.Key, m.Sessions.Want(Latest))
		read.Taken = table.ForRules(taken)
		switch {
		case errors.Is(err, rules.ErrCorrupt):
			return read, rules.ErrExists
		case !errors.Is(err, rules.ErrNotFound):
			return read, err
		}
	}

	if read.Origin, err = m.readOrigin(ctx, t, read.Chain); err != nil {
		return read, err
	}
	index := users.Of(m.Scope)
	user, previous := t.UserNames(read.Chain)
	var userErr, epochErr error
	lookup := m.Sessions.Epochs.Lookup(ctx, m.Tenant, m.Now())
	read.User, userErr = index.Get(ctx, user, level)
	read.Epoch, epochErr = lookup.Wait()
	if err := cmp.Or(userErr, epochErr); err != nil {
		return read, err
	}
	if read.User.Value != nil && !t.LogoutOthers {
		read.Dead = m.Sessions.Users.Unlistings.Pending(m.UserKey(user))
		read.Dead = append(read.Dead, index.FindDead(ctx, m.Rules().ToCheck(read, t))...)
	}
	read.PreviousUser, err = index.Get(ctx, previous, level)
	return read, err
}

// readOrigin returns the chain of a login's origin. That is nearly always old, the chain of its cookie.
func (m *Manager) readOrigin(ctx context.Context, t *rules.Transition, old rules.Chain) (rules.Chain, error) {
	id := t.View.Origin.ID
	if id == "" || id == t.OldID() || !t.Authenticates() {
		return old, nil
	}
	read, err := m.Sessions.ReadChain(ctx, m.Key(id), Latest)
	if errors.Is(err, rules.ErrNotFound) {
		return nil, nil
	}
	return read.Chain, err
}

// cleanUp ends the sessions that a committed transition has displaced. It is best effort: a session over the limit
// stays listed until it is deleted, so the next login evicts it again.
func (m *Manager) cleanUp(ctx context.Context, t *rules.Transition, p rules.Plan, user string, began proto.Version) {
	ctx = record.WithoutOperation(ctx)
	// Evictions would otherwise use LogoutLane, where a flood of logins could crowd out real logouts.
	ctx = monitor.WithLane(ctx, monitor.ReleaseLane)
	m.evict(ctx, user, users.Of(m.Scope).Choose(ctx, p.Eviction), began)
	// The request's lock has stayed with the session of a concurrent login. Release it only after the evictions, or a
	// waiter could lock a session that is about to be deleted.
	if t.Lease != 0 && p.LockedID != "" {
		_ = m.Locker().Release(ctx, p.LockedID, t.Lease)
	}
	if t.LogoutOthers {
		users.Of(m.Scope).ClearLater(user, p.Others)
	} else {
		users.Of(m.Scope).PruneLater(user, p.Others)
	}
}

// evict deletes sessions of a user, until the store fails. Concurrent logins of that user evict some of the same
// sessions, so it is usual for one to have ended already.
func (m *Manager) evict(ctx context.Context, user string, ids []string, began proto.Version) {
	if len(ids) == 0 {
		return
	}
	deletes, failed := errgroup.WithContext(context.WithoutCancel(ctx))
	deletes.SetLimit(users.MaxChecking)
	for _, id := range ids {
		if failed.Err() != nil {
			break
		}
		deletes.Go(func() error {
			_, err := m.delete(ctx, id, rules.Deletion{Began: began, Evicts: true})
			if err == nil {
				m.Reports.NoteEviction()
			}
			if errors.Is(err, rules.ErrNotFound) {
				m.Sessions.UnlistIDLater(m.UserKey(user), id)
				return nil
			}
			return err
		})
	}
	_ = deletes.Wait()
}
