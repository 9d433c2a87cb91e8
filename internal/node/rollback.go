package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/rollback"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// rollbackWarning is how long a node reports a rollback of its store as a problem.
const rollbackWarning = 15 * time.Minute

// reloadTimeout limits one attempt to read all tenants from a restored store.
const reloadTimeout = 30 * time.Second

// rollbacks resets an engine when its store goes back in time, by a failure or by a restore.
type rollbacks struct {
	engine  *engine
	monitor *rollback.Monitor
	count   atomic.Uint64
	last    atomic.Pointer[time.Time] // when the last one was handled
}

func newRollbacks(e *engine, observed *monitor.Store) *rollbacks {
	r := &rollbacks{engine: e}
	r.monitor = rollback.New(rollback.Options{
		Store: e.nodeStore, Tenant: proto.DefaultTenant, Incarnation: e.incarnation, Now: e.now,
		Paused: observed.Refuses, Heartbeat: observed.Heartbeat, Handle: r.handle,
	})
	return r
}

func (r *rollbacks) handle(event rollback.Event) {
	if !event.Lost.IsZero() {
		// The Go caches and the proxy's memory and disk caches are validated only by purge generations.
		r.engine.purges.PurgeBefore(event.Lost)
	}
	if event.Past {
		return
	}
	r.Drop()
	if event.Lost.IsZero() {
		r.engine.logger.Info("the store has restarted or failed over; dropped the cached records")
		return
	}
	r.count.Add(1)
	r.last.Store(new(now()))
	r.engine.problems.Set(health.StoreRolledBack, fmt.Sprintf(
		"the store went back in time (detected at %s), by a crash, a failover or a restore: "+
			"acknowledged writes are lost. After a restore or with asynchronous replication, "+
			"sessions that were logged out may be valid again. "+
			"All cached state was dropped. This warning ends after %.0f minutes",
		event.Lost.UTC().Format(time.RFC3339), rollbackWarning.Minutes()))
}

// Drop implements identity.Memory.
func (r *rollbacks) Drop() {
	r.engine.records.Reset()
	r.engine.tenants.Reset()
	r.engine.receiver().RaiseBarrier("rollback") // also notifies subscribers and clients that cache records
}

// Reload implements identity.Memory.
func (r *rollbacks) Reload(ctx context.Context, served bool) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	r.engine.tenants.Reset()
	if err := r.engine.tenants.Refresh(ctx); err != nil {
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
		if last := r.last.Load(); last != nil && clock.Elapsed(*last, now()) >= rollbackWarning {
			r.engine.problems.Set(health.StoreRolledBack, "")
		}
	}
}
