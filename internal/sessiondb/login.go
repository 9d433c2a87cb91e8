package sessiondb

import (
	"context"
	"errors"
	"fmt"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// A login writes up to three records: the user's list, the session under its new ID, and the alias under its old ID.
// This file commits them in one transaction, so that a login takes two round trips, including the read of the user. It
// makes one attempt, and covers only the usual case. Conflicts, locks of other requests, evictions and stores without
// native transactions are left to saveNew and moveToNewID, which write one record at a time.

// errStepwise means that a login must write its records one at a time.
var errStepwise = errors.New("the login cannot be committed in one transaction")

// createAtomically is like saveNew for a session that has a user. It may return errStepwise.
func (m *Manager) createAtomically(
	ctx context.Context, s *Session, b *binding, opts CommitOptions, mutate mutation,
) (*storedRevision, error) {
	saved, err := m.commitLogin(ctx, b, func() ([]revisionWrite, error) {
		next, events, err := m.revise(s, nil, opts.Passive, heldLease{token: opts.Lease}, mutate)
		if err != nil {
			return nil, err
		}
		next.UserEpoch = b.epoch
		write, err := m.newWrite(s.key(m), nil, next, events...)
		return []revisionWrite{write}, err
	})
	if errors.Is(err, ErrOutcomeUnknown) {
		m.abandonID(b)
		m.Users().unbind(b, err)
	}
	s.id, s.secret = b.session.ID, b.secret
	return saved, err
}

// rotateAtomically is like moveToNewID. It may return errStepwise.
func (m *Manager) rotateAtomically(ctx context.Context, r *rotation) (err error) {
	r.next, err = m.commitLogin(ctx, r.binding, func() ([]revisionWrite, error) {
		next, err := m.successor(r)
		if err != nil {
			return nil, err
		}
		key, created := m.stampSuccessor(r, next)
		successor, err := m.newWrite(key, nil, next, created)
		if err != nil {
			return nil, err
		}
		old, rotated := m.alias(r, next)
		alias, err := m.newWrite(r.old.Value.key, r.old, old, rotated)
		return []revisionWrite{successor, alias}, err
	})
	return err
}

// commitLogin lists the session of b for its user, if it has one, and commits that together with the writes that
// prepare returns. The first of them creates the session, which commitLogin returns.
//
// Unlike a lone create, the transaction may be resent after an ambiguous outcome. It also changes another record, so
// the store cannot apply it twice.
func (m *Manager) commitLogin(
	ctx context.Context, b *binding, prepare func() ([]revisionWrite, error),
) (*storedRevision, error) {
	if !m.opts.NativeTransactions {
		return nil, errStepwise
	}
	var writes []revisionWrite
	var others []proto.UserSession
	err := m.records.Txn(ctx, func(tx *record.Txn) (err error) {
		if tx.Level == Latest { // the first attempt has conflicted
			return errStepwise
		}
		if b.name != "" {
			if others, err = m.Users().stage(ctx, tx, b); err != nil {
				return err
			}
		}
		if writes, err = prepare(); err != nil {
			return err
		}
		for _, w := range writes {
			record.Stage(tx, m.table, w)
		}
		return nil
	})
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		b.listed = b.name != ""
		m.Locker().noteAmbiguousWrite(writes[len(writes)-1].Value.Version)
		return nil, err
	case errors.Is(err, store.ErrUnavailable):
		return nil, err
	case err != nil:
		// A transaction that was applied also looks like a conflict if its reply was lost and the session has been
		// deleted since. The ID must not be used again.
		b.useSecret(m.opts.NewSecret())
		return nil, errStepwise
	}
	for _, w := range writes {
		m.afterWrite(w.Base, w.Value)
	}
	m.Users().pruneLater(b.name, others)
	if saved, ok := m.table.Peek(writes[0].Key); ok {
		return saved, nil
	}
	saved, err := m.table.Get(ctx, writes[0].Key, record.Want{Level: Latest})
	if err != nil {
		return nil, fmt.Errorf("%w: reading the new session: %v", ErrOutcomeUnknown, err)
	}
	return saved, nil
}

// stage is like bind for a transaction, and returns the user's other sessions. It returns errStepwise if the list is
// full.
func (u UserIndex) stage(ctx context.Context, tx *record.Txn, b *binding) (others []proto.UserSession, err error) {
	key := u.key(b.name)
	var old *userRecord
	base, err := u.m.users.Get(ctx, key, record.Want{})
	switch {
	case err == nil:
		old = base.Value
	case !errors.Is(err, store.ErrNotFound):
		return nil, err
	}
	write, err := u.revise(old, func(p *proto.User) error {
		others = b.without(p.Sessions)
		if len(others) >= u.m.settings.MaxSessions {
			return errStepwise
		}
		p.Sessions = append(others, b.session)
		b.epoch = p.Epoch
		return nil
	})
	if err != nil {
		return nil, err
	}
	write.Key, write.Base = key, base
	record.Stage(tx, u.m.users, *write)
	return others, nil
}

// pruneLater checks a sample of a user's sessions in the background, and unlists those that have ended.
func (u UserIndex) pruneLater(name string, listed []proto.UserSession) {
	if len(listed) == 0 {
		return
	}
	u.m.Background(record.WriteTimeout, func(ctx context.Context) {
		if dead := u.findDead(ctx, listed); len(dead) > 0 {
			_ = u.unlist(ctx, name, dead...) // on failure, a later login prunes them
		}
	})
}
