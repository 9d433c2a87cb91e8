package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/rollback"
	"klatch/internal/telemetry/health"
)

// rollbackWarning is how long a node reports a rollback of its store as a problem.
const rollbackWarning = 15 * time.Minute

// rollbacks tracks detected store rollbacks.
type rollbacks struct {
	*rollback.Monitor
	count atomic.Uint64
	last  atomic.Pointer[time.Time] // when the last one was handled
}

func (n *Node) handleRollback(event rollback.Event) {
	if !event.Lost.IsZero() {
		// The Go caches and the proxy's memory and disk caches are validated only by purge generations.
		n.purges.PurgeBefore(event.Lost)
	}
	if event.Past {
		return
	}
	n.dropCachedRecords()
	if event.Lost.IsZero() {
		n.logger.Info("the store has restarted or failed over; dropped the cached records")
		return
	}
	n.rollbacks.count.Add(1)
	n.rollbacks.last.Store(new(now()))
	n.problems.Set(health.StoreRolledBack, fmt.Sprintf(
		"the store went back in time (detected at %s), by a crash, a failover or a restore: "+
			"acknowledged writes are lost. After a restore or with asynchronous replication, "+
			"sessions that were logged out may be valid again. "+
			"All cached state was dropped. This warning ends after %.0f minutes",
		event.Lost.UTC().Format(time.RFC3339), rollbackWarning.Minutes()))
}

func (n *Node) dropCachedRecords() {
	n.records.Reset()
	n.tenants.Reset()
	n.receiver().RaiseBarrier("rollback") // also notifies subscribers and clients that cache Redis keys
}

// expireRollbackWarning clears the rollback problem after rollbackWarning. It runs until ctx is done.
func (n *Node) expireRollbackWarning(ctx context.Context) {
	for clock.Sleep(ctx, time.Minute) == nil {
		if last := n.rollbacks.last.Load(); last != nil && clock.Elapsed(*last, now()) >= rollbackWarning {
			n.problems.Set(health.StoreRolledBack, "")
		}
	}
}
