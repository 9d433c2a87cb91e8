// Package logoutall logs out everyone of a tenant, and then removes their sessions from the store.
package logoutall

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// Everyone is all visitors of one tenant. It is passed by value, and is safe for concurrent use.
type Everyone struct{ table.Scope }

// Of returns everyone of a scope's tenant.
func Of(scope table.Scope) Everyone { return Everyone{scope} }

// LogoutAll ends all sessions of the tenant, with or without a user, by a single write that no quota refuses. Later
// sessions are not affected. unconfirmed is as for sessiondb.Manager.Delete.
//
// If the store has no space for that write, LogoutAll deletes sessions and tries again. It succeeds only with the
// write, because the deletes can miss a session, and otherwise returns ErrOutcomeUnknown.
func (e Everyone) LogoutAll(ctx context.Context) (unconfirmed []string, err error) {
	unconfirmed, err = e.endEpoch(ctx)
	if !errors.Is(err, store.ErrNoSpace) {
		return unconfirmed, err
	}
	e.eraseAll(ctx)
	if unconfirmed, err = e.endEpoch(ctx); err != nil {
		return nil, fmt.Errorf("%w: some sessions may remain: %w", record.ErrOutcomeUnknown, err)
	}
	return unconfirmed, nil
}

// eraseAll deletes as many of the tenant's sessions as it can in the time of one write.
func (e Everyone) eraseAll(ctx context.Context) {
	ctx, cancel := record.Detach(monitor.ForLogout(ctx))
	defer cancel()
	var deletes errgroup.Group
	deletes.SetLimit(table.BulkWorkers)
	_ = scanner.Each(ctx, e.Records.Store, e.Key(""), func(key proto.Key, stored store.Record) error {
		if r, live := e.Sessions.Handle.DecodeLive(key, stored.Value); live {
			entry := &table.Entry{Value: r, CAS: stored.CAS}
			deletes.Go(func() error { return e.Sessions.Erase(ctx, entry, proto.Destroyed) })
		}
		return nil
	})
	_ = deletes.Wait()
}

// endEpoch makes the write that ends all sessions, and starts the sweep.
func (e Everyone) endEpoch(ctx context.Context) (unconfirmed []string, err error) {
	ctx, cancel := record.Detach(monitor.ForLogout(ctx))
	defer cancel()
	epoch, err := e.Sessions.Epochs.Advance(ctx, e.Tenant)
	if err != nil {
		return nil, err
	}
	key := proto.TenantEpochKey(e.Tenant)
	e.Sessions.Announce(proto.Logout{Key: key, At: epoch})
	e.Sessions.Wakeups.Wake(key)
	e.Sessions.Cleanups.Go(func() {
		_, _ = e.sweepIfNeeded(e.Sessions.Stopping) // on failure, ResumeSweeps tries again
	})
	return e.Records.Confirm(ctx, proto.Invalidate{Key: key, Version: epoch}), nil
}

// Repeat gives the tenant the same epoch again, so that the sessions that have begun in it stay valid.
func (e Everyone) Repeat(ctx context.Context, epoch proto.Version) error {
	var lost bool
	change := func(old *table.Epoch) (*record.Write[*table.Epoch], error) {
		var next proto.TenantEpoch
		if old != nil {
			next = proto.TenantEpoch(*old)
		}
		lost = next.Version < epoch
		if !lost {
			return nil, nil
		}
		next.Version = epoch
		value := table.Epoch(next)
		return &record.Write[*table.Epoch]{Value: &value, Encoded: next.Encode(), TTL: store.Forever}, nil
	}
	if _, err := record.Update(ctx, e.Sessions.Epochs.Handle, proto.TenantEpochKey(e.Tenant), change); err != nil {
		return err
	}
	if !lost {
		return nil
	}
	e.Sessions.Repeated.Add(1)
	e.Sessions.Cleanups.Go(func() {
		_, _ = e.sweepIfNeeded(e.Sessions.Stopping) // it only frees space
	})
	return nil
}
