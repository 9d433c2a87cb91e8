package node

import (
	"context"
	"sync/atomic"
	"time"

	"klatch/internal/storage/rollback"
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
	replays  *replays
}

func newRollbacks(s *services) *rollbacks {
	r := &rollbacks{services: s, replays: newReplays(s)}
	r.monitor = rollback.New(rollback.Options{
		Store: s.storage.driver, Tenant: proto.DefaultTenant, Incarnation: s.self.Incarnation, Now: s.now,
		Paused: s.storage.observed.Refuses, Handle: r.handle, Rounds: s.storage.rounds,
		Heartbeat: func(began time.Time) {
			s.storage.observed.Heartbeat(began)
			if r.replays.heartbeat() {
				r.monitor.Report()
			}
		},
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
	r.replays.request(event.Lost)
	if event.Lost.IsZero() {
		r.services.logger.Info("the store has restarted or failed over; dropped the cached records")
		return
	}
	r.services.appCaches.RolledBack()
	r.count.Add(1)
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
	r.services.sessions.Sessions.Logouts.Clear() // the restore has decided which logouts apply to its records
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
