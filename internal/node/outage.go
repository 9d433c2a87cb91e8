package node

import (
	"strings"
	"time"

	"klatch/internal/telemetry/health"
)

// storeDown notifies the cluster that a read of the node records, started at the given time, has failed or stalled.
func (e *engine) storeDown(at time.Time) {
	var voters []string
	if e.voters != nil {
		voters = e.voters()
	}
	e.cluster.StoreDown(at, voters)
}

func (e *engine) isStoreDown() bool { return e.down != nil && e.down() }

// serveStale reports whether cache entries that may have missed an invalidation are served now.
func (e *engine) serveStale() bool { return e.config.Near.PreferAvailability && e.isStoreDown() }

// checkIsolation makes the node not ready while it can serve neither from the store nor from memory.
func (e *engine) checkIsolation() {
	var writers []string
	if e.isStoreDown() && !e.serveStale() {
		writers = e.cluster.PossibleWriters()
	}
	e.problems.SetIf(len(writers) > 0, health.Isolated,
		"the store is unavailable here, but %s may still write to it, so this node serves nothing from memory: "+
			"restore its connection to the store; to serve stale data in such an outage, "+
			"start the nodes with --near.prefer=availability", strings.Join(writers, ", "))
}

// isStoreImpaired reports whether the store fails or stalls for writes, or for some keys.
func (e *engine) isStoreImpaired() bool {
	has := e.problems.Has
	return has(health.StoreReadOnly) || has(health.StandbyMissing) || has(health.StorePartial)
}
