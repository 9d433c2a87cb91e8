package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/rollback"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// rollbackWarning is how long a node reports a rollback of its store as a problem.
const rollbackWarning = 15 * time.Minute

// reloadTimeout limits one attempt to read all tenants from a restored store.
const reloadTimeout = 30 * time.Second

// rollbacks resets the services when their store goes back in time, by a failure or by a restore.
type rollbacks struct {
	services *services
	monitor  *rollback.Monitor
	count    atomic.Uint64
	last     atomic.Pointer[time.Time] // when the last one was handled
}

func newRollbacks(s *services) *rollbacks {
	r := &rollbacks{services: s}
	r.monitor = rollback.New(rollback.Options{
		Store: s.storage.driver, Tenant: proto.DefaultTenant, Incarnation: s.self.Incarnation, Now: s.now,
		Paused: s.storage.observed.Refuses, Heartbeat: s.storage.observed.Heartbeat, Handle: r.handle,
		Rounds: s.storage.rounds,
	})
	return r
}

func (r *rollbacks) handle(event rollback.Event) {
	if !event.Lost.IsZero() {
		// The Go caches and the proxy's memory and disk caches are validated only by purge generations.
		r.services.purges.PurgeBefore(event.Lost)
	}
	if event.Past {
		return
	}
	r.Drop()
	if event.Lost.IsZero() {
		r.services.logger.Info("the store has restarted or failed over; dropped the cached records")
		return
	}
	r.count.Add(1)
	r.last.Store(new(r.services.now()))
	r.services.problems.Set(health.StoreRolledBack, fmt.Sprintf(
		"the store went back in time (detected at %s), by a crash, a failover or a restore: "+
			"acknowledged writes are lost. After a restore or with asynchronous replication, "+
			"sessions that were logged out may be valid again. "+
			"All cached state was dropped. This warning ends after %.0f minutes",
		event.Lost.UTC().Format(time.RFC3339), rollbackWarning.Minutes()))
}

// Drop implements identity.Memory.
func (r *rollbacks) Drop() {
	r.services.records.Reset()
	r.services.tenants.Reset()
	r.services.raiseBarrier("rollback") // also notifies subscribers and clients that cache records
}

// Reload implements identity.Memory.
func (r *rollbacks) Reload(ctx context.Context, served bool) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	r.services.tenants.Reset()
	if err := r.services.tenants.Refresh(ctx); err != nil {
		return err
	}
	if served {
		r.monitor.Report() // drops all cached state before it returns; peers follow within two seconds
	} else {
		r.Drop() // this node has observed no lost write
	}
	return nil
}

// expireWarning clears the rollback problem after rollbackWarning. It runs until ctx is done.
func (r *rollbacks) expireWarning(ctx context.Context) {
	for clock.Sleep(ctx, time.Minute) == nil {
		if last := r.last.Load(); last != nil && clock.Elapsed(*last, r.services.now()) >= rollbackWarning {
			r.services.problems.Set(health.StoreRolledBack, "")
		}
	}
}
