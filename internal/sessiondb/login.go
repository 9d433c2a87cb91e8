package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/turn"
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
// would undo another request's logout returns ErrLoggedOut; see rules_origin.go.
//
// Rotate returns ErrInvalid if s was loaded by ID and has no secret; see [Session.Authenticate]. Other errors are as
// for Commit.
func (m *Manager) Rotate(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	if s.Token().Secret == "" {
		return nil, fmt.Errorf("%w: rotation requires the session's current secret", ErrInvalid)
	}
	return m.transit(ctx, s, &transition{request: request{Login: login}})
}

// SetUser is like a login that keeps the secret and the values. It returns ErrNotFresh unless the same request has
// issued that secret, or login has KeepSecret or Unbind.
func (m *Manager) SetUser(ctx context.Context, s *Session, login Login) (unconfirmed []string, err error) {
	return m.transit(ctx, s, &transition{request: request{Login: login}, inPlace: true})
}

// transit performs a transition and updates s with the result.
func (m *Manager) transit(ctx context.Context, s *Session, t *transition) (unconfirmed []string, err error) {
	if err := checkUser(t.User, t.Label); err != nil {
		return nil, err
	}
	if t.logsOut() {
		ctx = ForLogout(ctx)
	}
	ctx, span := tracing.Start(ctx, "save session")
	defer span.End()
	began := m.Begin(m.Now())
	t.view = s.fork().state
	t.caller = m.application
	t.nonce = newNonce()
	secret := t.view.secret
	t.key = m.key(t.view.id)
	// An unsaved session can keep the secret that Start has drawn, because no browser has seen it.
	if !t.inPlace && (t.view.base != nil || t.Secret != "") {
		secret = m.chooseSecret(t.Secret)
		t.key = m.key(secret.ID())
	}

	p, saved, err := m.commitOrWait(ctx, t)
	if t.mustEndSession(err) {
		unconfirmed, err = m.endInstead(ctx, s)
	}
	err = t.lose(err)
	m.NoteConflict(t.Response.Route, &p.verdict.Result, err)
	if err != nil {
		span.Fail(err)
		return unconfirmed, fmt.Errorf("saving the session: %w", err)
	}
	m.userWatch.observe(saved.Value.User)
	if !p.repeated && !saved.Value.IsToken() && (t.view.base == nil || p.startsOver) {
		m.created.Add(1)
		if m.userWatch.countCreation() {
			m.opts.OnNoUsers(m.TenantName(), manySessions)
		}
	}
	if t.Remember || p.startsOver {
		s.Remember(t.Remember)
	}
	next := view(saved)
	next.secret = secret
	next.lastSave = p.verdict.Result
	if p.repeated {
		next.lastSave = Repeated()
	}
	next.origin = t.nextOrigin(saved.Value, cmp.Or(t.view.origin.request, newRequestID()))
	// Without KeepSecret, SetUser succeeds only for the request that has issued the secret. The view of a retry does
	// not show that: the first attempt has changed the nonce, so the request's proof no longer matches.
	provedFresh := t.User != "" && !t.KeepSecret
	if !t.inPlace || provedFresh || t.view.access == mayBind {
		next.access = mayBind
	}
	if saved.Value.Lease != nil {
		next.lease = t.view.lease
	}
	s.join(next, t.view)

	m.cleanUp(ctx, t, p, saved.Value.User, began)
	if len(p.confirm) > 0 {
		unconfirmed = m.records.Confirm(ctx, p.confirm...)
	}
	if t.Release && t.Lease != 0 {
		_ = m.Locker().Release(ctx, t.key.ID, t.Lease) // on failure the lease expires
	}
	return unconfirmed, nil
}

// endInstead ends the session of a logout that could not be saved. It returns a RaceError if that succeeds.
func (m *Manager) endInstead(ctx context.Context, s *Session) (unconfirmed []string, err error) {
	var deleted Deleted
	if s.Saved() { // otherwise the session had already ended when the request opened it
		deleted, err = m.DeleteWith(ctx, s.ID(), DeleteOptions{Proof: s.Proof()})
	}
	if err != nil {
		return nil, err
	}
	endedEarlier := deleted.Last == nil // as after a double click
	return deleted.Unconfirmed, &RaceError{Result: Result{Outcome: Ended}, Cause: ErrGone, unlisted: endedEarlier}
}

// commitOrWait is like tryTransition, but acquires the session's lock if that is necessary. A logout never waits.
func (m *Manager) commitOrWait(ctx context.Context, t *transition) (plan, *storedRevision, error) {
	p, saved, err := m.tryTransition(ctx, t, t.view.lease)
	if !errors.Is(err, ErrLocked) || t.lock.token != 0 || t.unbindsUser() {
		return p, saved, err
	}
	lease, err := m.awaitLock(ctx, &t.request, LeaseOptions{})
	switch {
	case err == nil:
		defer lease.Release(ctx) //nolint:errcheck // on failure the lease expires
	case !errors.Is(err, ErrGone) && !errors.Is(err, ErrNotFound): // a session that has ended needs no lock
		return plan{}, nil, err
	}
	return m.tryTransition(ctx, t, lease)
}

// tryTransition runs the rules for a transition under lease, which may be nil.
func (m *Manager) tryTransition(
	ctx context.Context, t *transition, lease *Lease,
) (p plan, saved *storedRevision, err error) {
	turns, err := m.awaitUsers(ctx, t)
	if err != nil {
		return plan{}, nil, err
	}
	for _, own := range turns {
		defer own.End()
	}
	t.lock = heldLease{token: t.Lease}
	if lease != nil {
		if t.lock, err = lease.beginSave(false); err != nil {
			return plan{}, nil, err
		}
		defer func() { lease.endSave(false, err) }()
	}
	if lease != nil && !t.inPlace {
		finishMove := lease.beginMove(t.key)
		defer func() { finishMove(saved != nil && saved.Value.Lease != nil) }()
	}
	sent := false // whether an earlier attempt has tried to write a user
	p, saved, err = m.sessions.run(ctx,
		func(level Level) (fetched, error) {
			if sent {
				for _, own := range turns {
					own.Conflicted()
				}
			}
			read, err := m.readForTransition(ctx, t, level)
			if err != nil {
				return read, err
			}
			return read, m.endTokenBeforeTransition(ctx, read.chain, t)
		},
		func(read fetched) (plan, error) {
			p, err := m.rules().transition(read, t)
			sent = len(p.users) > 0
			return p, err
		})
	if err == nil && len(p.unlisted) > 0 {
		m.sessions.users.unlistings.complete(saved.Value.userKey(), p.unlisted)
	}
	if errors.Is(err, ErrOutcomeUnknown) && t.Secret == "" && t.authenticates() && !t.inPlace {
		// The caller gets an error, so no browser will learn the new secret. If the login was applied to a stored
		// session, leave the result: a repeated login needs the chain to be live in order to keep the attributes. A
		// session without a predecessor is of no use to anyone, so end it in any case.
		cas := store.Absent
		if t.view.base == nil {
			cas = store.Any
		}
		m.sessions.abandon(t.key, cas)
	}
	return p, saved, err
}

// awaitUsers waits for a turn on each user record that a transition will write, judging by what the request has loaded.
func (m *Manager) awaitUsers(ctx context.Context, t *transition) ([]*turn.Turn, error) {
	var loaded chain
	if t.view.base != nil {
		loaded = chain{t.view.base}
	}
	user, previous := t.userNames(loaded)
	queues := m.sessions.users.turns
	var turns []*turn.Turn
	switch {
	case user == "":
	case t.logsOut():
		turns = append(turns, queues.AwaitUrgent(ctx, userKey(m.tenant, user)))
	default:
		own, err := queues.Await(ctx, userKey(m.tenant, user))
		if err != nil {
			return nil, err
		}
		turns = append(turns, own)
	}
	if previous != "" { // two opposite changes of user cannot deadlock, because turns time out
		turns = append(turns, queues.AwaitUrgent(ctx, userKey(m.tenant, previous)))
	}
	return turns, nil
}

// readForTransition reads the old ID, the new ID and the users. The first attempt starts from the revision that the
// request has loaded, and takes the new ID to be free. So a login takes two round trips: the read of the user, and the
// transaction.
func (m *Manager) readForTransition(ctx context.Context, t *transition, level Level) (read fetched, err error) {
	switch base := t.view.base; {
	case t.oldID() == "" || base == nil && !t.authenticates():
	case base != nil && level != Latest:
		read, err = m.sessions.reread(ctx, base, level)
	default:
		read, err = m.readChain(ctx, t.oldID(), Latest)
	}
	if err != nil && !errors.Is(err, ErrNotFound) {
		return read, err
	}
	if len(read.chain) > 0 && read.chain[0].Value.superseded {
		return read, record.ErrStale
	}
	read.current = level == Latest
	m.Locker().inspect(&read, t.lock)

	if level == Latest && !t.inPlace {
		read.taken, err = m.sessions.fetch(ctx, t.key, m.sessions.want(Latest))
		switch {
		case errors.Is(err, ErrCorrupt):
			return read, ErrExists
		case !errors.Is(err, ErrNotFound):
			return read, err
		}
	}

	if read.origin, err = m.readOrigin(ctx, t, read.chain); err != nil {
		return read, err
	}
	users := m.Users()
	user, previous := t.userNames(read.chain)
	var userErr, epochErr error
	lookup := m.sessions.epochs.lookup(ctx, m.tenant, m.Now())
	read.user, userErr = users.get(ctx, user, level)
	read.epoch, epochErr = lookup.wait()
	if err := cmp.Or(userErr, epochErr); err != nil {
		return read, err
	}
	if read.user != nil && !t.LogoutOthers {
		read.dead = m.sessions.users.unlistings.pending(users.key(user))
		read.dead = append(read.dead, users.findDead(ctx, m.rules().forTransition(read, t).toCheck(read, t))...)
	}
	read.previousUser, err = users.get(ctx, previous, level)
	return read, err
}

// readOrigin returns the chain of a login's origin. That is nearly always old, the chain of its cookie.
func (m *Manager) readOrigin(ctx context.Context, t *transition, old chain) (chain, error) {
	id := t.view.origin.id
	if id == "" || id == t.oldID() || !t.authenticates() {
		return old, nil
	}
	read, err := m.sessions.readChain(ctx, m.key(id), Latest)
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	}
	return read.chain, err
}

// cleanUp ends the sessions that a committed transition has displaced. It is best effort: a session over the limit
// stays listed until it is deleted, so the next login evicts it again.
func (m *Manager) cleanUp(ctx context.Context, t *transition, p plan, user string, began proto.Version) {
	ctx = record.WithoutOperation(ctx)
	// Evictions would otherwise use LogoutLane, where a flood of logins could crowd out real logouts.
	ctx = monitor.WithLane(ctx, monitor.ReleaseLane)
	m.evict(ctx, user, m.Users().choose(ctx, p.eviction), began)
	// The request's lock has stayed with the session of a concurrent login. Release it only after the evictions, or a
	// waiter could lock a session that is about to be deleted.
	if t.Lease != 0 && p.lockedID != "" {
		_ = m.Locker().Release(ctx, p.lockedID, t.Lease)
	}
	if t.LogoutOthers {
		m.Users().clearLater(user, p.others)
	} else {
		m.Users().pruneLater(user, p.others)
	}
}

// evict deletes sessions of a user, until the store fails. Concurrent logins of that user evict some of the same
// sessions, so it is usual for one to have ended already.
func (m *Manager) evict(ctx context.Context, user string, ids []string, began proto.Version) {
	if len(ids) == 0 {
		return
	}
	deletes, failed := errgroup.WithContext(context.WithoutCancel(ctx))
	deletes.SetLimit(maxChecking)
	for _, id := range ids {
		if failed.Err() != nil {
			break
		}
		deletes.Go(func() error {
			_, err := m.delete(ctx, id, deletion{began: began, evicts: true})
			if err == nil {
				m.evicted.Add(1)
			}
			if errors.Is(err, ErrNotFound) {
				m.sessions.unlistIDLater(userKey(m.tenant, user), id)
				return nil
			}
			return err
		})
	}
	_ = deletes.Wait()
}
