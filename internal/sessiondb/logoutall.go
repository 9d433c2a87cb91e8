package sessiondb

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// sweepWorkers is the number of sessions that a sweep ends concurrently.
const sweepWorkers = 16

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
	m.sessions.watches.wake(key)
	m.sessions.cleanups.try(scanner.Timeout, func(ctx context.Context) { m.sweep(ctx, epoch) })
	return m.records.Confirm(ctx, proto.Invalidate{Key: key, Version: epoch}), nil
}

// sweep reads the sessions that are not of the given epoch. That frees their quota, publishes their events and queues
// them for their listeners. It is best effort: a missed session is still invalid, and is removed on its next read or
// when it expires.
func (m *Manager) sweep(ctx context.Context, epoch proto.Version) {
	ctx, cancel := context.WithCancel(monitor.WithLane(ctx, monitor.BackgroundLane))
	defer cancel()
	defer context.AfterFunc(m.sessions.watches.closing, cancel)()
	var reads errgroup.Group
	reads.SetLimit(sweepWorkers)
	err := scanner.Each(ctx, m.records.Store, m.key(""), func(key proto.Key, stored store.Record) error {
		if current, ok := m.sessions.epochs.peek(m.tenant); ok && current != epoch {
			return context.Canceled // the sweep of a later logout takes over
		}
		if r, live := m.sessions.table.DecodeLive(key, stored.Value); live && r.TenantEpoch != epoch {
			reads.Go(func() error {
				_, err := m.sessions.fetch(ctx, key, m.sessions.want(Local))
				return err
			})
		}
		return nil
	})
	_ = reads.Wait()
	if err == nil {
		m.Users().pruneAll(ctx)
	}
}

// pruneAll removes the sessions that have ended from the lists of all users. Logins prune those that it misses.
func (u UserIndex) pruneAll(ctx context.Context) {
	var writes errgroup.Group
	writes.SetLimit(sweepWorkers)
	_ = scanner.Each(ctx, u.users.records.Store, u.key(""), func(key proto.Key, stored store.Record) error {
		if user, ok := u.users.table.DecodeLive(key, stored.Value); ok && len(user.Sessions) > 0 {
			writes.Go(func() error { return u.users.unlist(ctx, key, u.findDead(ctx, user.Sessions)...) })
		}
		return nil
	})
	_ = writes.Wait()
}
