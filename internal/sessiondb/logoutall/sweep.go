package logoutall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/sessiondb/table"
	"klatch/internal/sessiondb/users"
	"klatch/internal/storage/claim"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// After a LogoutAll, a sweep ends the sessions of earlier epochs. That frees their space, publishes their events and
// queues them for their listeners. It has no time limit, because millions of sessions can take an hour.
//
// A finished sweep stores its epoch at proto.SweptEpochKey. Until then, any node may claim the sweep. So the one write
// of a LogoutAll is enough to have the sweep done, whatever happens to the node that made it.

const (
	// resumeInterval is how often a node looks for unfinished sweeps.
	resumeInterval = 10 * time.Second
	// resumeReads is the number of tenants whose epoch it may read from the store each time.
	resumeReads = 10
)

// ResumeSweeps finishes the sweeps that have failed or lost their node, one at a time, until ctx ends. report receives
// their errors, except for store outages.
//
// The epoch of a tenant with traffic is in the near cache. The other tenants are read in rotation, so that the load on
// the store does not grow with their number.
func (e Everyone) ResumeSweeps(ctx context.Context, tenants iter.Seq[string], rounds clock.Rounds, report func(error)) {
	ctx = monitor.WithLane(ctx, monitor.BackgroundLane)
	var swept map[string]proto.Version // the finished sweeps, by tenant
	next := rand.N(math.MaxInt32)      // so that the nodes read different tenants
	for clock.Sleep(ctx, rounds.Shorten(resumeInterval)) == nil {
		all := slices.Collect(tenants)
		if len(all) == 0 { // the store is paused
			continue
		}
		var due []string
		for range min(resumeReads, len(all)) {
			next = (next + 1) % len(all)
			due = append(due, all[next])
		}
		stored := e.storedEpochs(ctx, due)
		known := swept
		swept = map[string]proto.Version{} // drops the removed tenants
		for _, tenant := range all {
			cached, _ := e.Sessions.Epochs.Peek(tenant)
			if epoch := cmp.Or(stored[tenant], cached); epoch == 0 || epoch == known[tenant] {
				swept[tenant] = known[tenant]
				continue
			}
			done, err := Of(e.Sessions.Scope(tenant)).sweepIfNeeded(ctx)
			swept[tenant] = done
			if err != nil && !table.WorthRepeating(err) && !errors.Is(err, context.Canceled) {
				report(fmt.Errorf("tenant %s: %w", proto.TenantName(tenant), err))
			}
		}
	}
}

// storedEpochs reads the epochs of tenants in one operation, unless it can rely on the near cache. Its reads do not
// count as cache misses. A tenant is left out if it has no epoch or the read fails, and waits for its next round.
func (e Everyone) storedEpochs(ctx context.Context, tenants []string) map[string]proto.Version {
	keys := make([]proto.Key, len(tenants))
	for i, tenant := range tenants {
		keys[i] = proto.TenantEpochKey(tenant)
	}
	ctx, cancel := context.WithTimeout(store.WithoutSnapshot(ctx), resumeInterval)
	defer cancel()
	if e.Records.InSync(e.Records.Now()) && e.Records.Prefetch(ctx, keys) == nil {
		return nil // the cached epochs are current, which costs an idle node no read
	}
	records, err := e.Records.Store.GetMany(ctx, keys)
	if err != nil {
		return nil
	}
	epochs := map[string]proto.Version{}
	for i, stored := range records {
		if epoch, err := proto.DecodeTenantEpoch(stored.Value); err == nil {
			epochs[tenants[i]] = epoch.Version
		}
	}
	return epochs
}

// sweepIfNeeded runs the sweep of the current epoch, unless it is finished or claimed. It returns the epoch that it
// has found swept, if any.
func (e Everyone) sweepIfNeeded(ctx context.Context) (swept proto.Version, err error) {
	if _, ok := e.Records.Store.(store.Lister); !ok {
		return 0, nil
	}
	ctx = monitor.WithLane(ctx, monitor.BackgroundLane)
	// Latest also updates the cached epoch, by which the sweep's reads decide that a session has ended.
	current, err := e.Sessions.Epochs.Read(ctx, e.Tenant, record.Latest)
	if err != nil {
		return 0, err
	}
	swept, err = e.sweptEpoch(ctx)
	if err != nil || swept == current.Version {
		return swept, err
	}
	name := fmt.Sprintf("logout-%s-%d", e.Tenant, current.Version)
	return swept, claim.Run(ctx, e.Records.Store, name, func(ctx context.Context) error {
		// Another node may have finished the sweep, and released its claim, since this one has looked.
		if swept, err := e.sweptEpoch(ctx); err != nil || swept == current.Version {
			return err
		}
		return e.sweep(ctx, current.Version)
	})
}

// sweptEpoch returns the epoch of the tenant's last finished sweep, or zero.
func (e Everyone) sweptEpoch(ctx context.Context) (proto.Version, error) {
	marks := record.Uncached[*proto.TenantEpoch]{
		Store: e.Records.Store, Decode: proto.DecodeTenantEpoch,
		Corrupt: func() *proto.TenantEpoch { return &proto.TenantEpoch{} },
	}
	mark, err := marks.Get(ctx, proto.SweptEpochKey(e.Tenant), record.Want{})
	switch {
	case errors.Is(err, store.ErrNotFound):
		return 0, nil
	case err != nil:
		return 0, err
	}
	return mark.Value.Version, nil
}

// sweep ends the sessions that are not of the given epoch, prunes the users' lists, and marks the epoch as swept. If
// the store cannot list, the sessions are left to their next read or their expiry.
func (e Everyone) sweep(ctx context.Context, epoch proto.Version) error {
	end := func(ctx context.Context, key proto.Key, stored []byte) (err error) {
		if r, live := e.Sessions.Handle.DecodeLive(key, stored); live && r.TenantEpoch != epoch {
			_, err = e.Sessions.Fetch(ctx, key, e.Sessions.Want(record.Local))
		}
		return err
	}
	err := e.sweepEach(ctx, proto.KindSession, epoch, end)
	if err == nil {
		err = e.sweepEach(ctx, proto.KindUser, epoch, users.Of(e.Scope).Prune)
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	mark := proto.TenantEpoch{Version: epoch}
	_, err = e.Records.Store.Put(ctx, proto.SweptEpochKey(e.Tenant), mark.Encode(),
		store.PutOptions{CAS: store.Any, TTL: store.Forever})
	return err
}

// sweepEach calls visit concurrently for the tenant's records of one kind. It stops when the sweep of a later epoch
// takes over. It continues after a visit has failed, and returns that error if another attempt could succeed.
func (e Everyone) sweepEach(
	ctx context.Context, kind proto.Kind, epoch proto.Version, visit func(context.Context, proto.Key, []byte) error,
) error {
	var visits errgroup.Group
	visits.SetLimit(table.BulkWorkers)
	prefix := proto.Key{Tenant: e.Tenant, Kind: kind}
	err := scanner.Each(ctx, e.Records.Store, prefix, func(key proto.Key, stored store.Record) error {
		if current, ok := e.Sessions.Epochs.Peek(e.Tenant); ok && current != epoch {
			return context.Canceled
		}
		visits.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, table.BulkTimeout)
			defer cancel()
			if err := visit(ctx, key, stored.Value); table.WorthRepeating(err) {
				return err
			}
			return nil
		})
		return nil
	})
	return cmp.Or(err, visits.Wait(), ctx.Err())
}
