package sessiondb

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// LogoutAll ends all sessions of the tenant, with or without a user, by a single write that no quota refuses. Later
// sessions are not affected. unconfirmed is as for [Manager.Delete].
//
// If the store has no space for that write, LogoutAll deletes sessions and tries again. It succeeds only with the
// write, because the deletes can miss a session, and otherwise returns ErrOutcomeUnknown.
func (m *Manager) LogoutAll(ctx context.Context) (unconfirmed []string, err error) {
	unconfirmed, err = m.endEpoch(ctx)
	if !errors.Is(err, store.ErrNoSpace) {
		return unconfirmed, err
	}
	m.eraseAll(ctx)
	if unconfirmed, err = m.endEpoch(ctx); err != nil {
		return nil, fmt.Errorf("%w: some sessions may remain: %w", ErrOutcomeUnknown, err)
	}
	return unconfirmed, nil
}

// eraseAll deletes as many of the tenant's sessions as it can in the time of one write.
func (m *Manager) eraseAll(ctx context.Context) {
	ctx, cancel := record.Detach(ForLogout(ctx))
	defer cancel()
	var deletes errgroup.Group
	deletes.SetLimit(sweepWorkers)
	_ = scanner.Each(ctx, m.records.Store, m.key(""), func(key proto.Key, stored store.Record) error {
		if r, live := m.sessions.table.DecodeLive(key, stored.Value); live {
			entry := &storedRevision{Value: r, CAS: stored.CAS}
			deletes.Go(func() error { return m.sessions.erase(ctx, entry, proto.Destroyed) })
		}
		return nil
	})
	_ = deletes.Wait()
}

// endEpoch makes the write that ends all sessions, and starts the sweep.
func (m *Manager) endEpoch(ctx context.Context) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(ForLogout(ctx))
	defer cancel()
	epoch, err := m.sessions.epochs.advance(ctx, m.tenant)
	if err != nil {
		return nil, err
	}
	key := proto.TenantEpochKey(m.tenant)
	m.sessions.announce(proto.Logout{Key: key, At: epoch})
	m.sessions.watches.wake(key)
	m.sessions.cleanups.Go(func() {
		_, _ = m.sweepIfNeeded(m.sessions.watches.closing) // on failure, ResumeSweeps tries again
	})
	return m.records.Confirm(ctx, proto.Invalidate{Key: key, Version: epoch}), nil
}
