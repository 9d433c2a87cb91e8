package node

import (
	"fmt"
	"strings"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/store"
)

// storeDown notifies the cluster that a read of the node records, started at the given time, has failed or stalled.
func (e *engine) storeDown(at time.Time) {
	var voters []string
	if e.opts.voters != nil {
		voters = e.opts.voters()
	}
	e.cluster.StoreDown(at, voters)
}

// voters returns the names of the voting members, or nil unless the store is embedded.
func (n *Node) voters() []string {
	if peered, ok := n.store.(store.Peered); ok {
		return peered.Voters()
	}
	return nil
}

func (n *Node) storeRestarting() bool {
	peered, ok := n.store.(store.Peered)
	return ok && peered.Restarting()
}

func (e *engine) isStoreDown() bool { return e.opts.down != nil && e.opts.down() }

// serveStale reports whether cache entries that may have missed an invalidation are served now.
func (e *engine) serveStale() bool { return e.opts.config.Near.PreferAvailability && e.isStoreDown() }

// checkIsolation makes the node not ready while it can serve neither from the store nor from memory.
func (e *engine) checkIsolation() {
	text := ""
	if e.isStoreDown() && !e.serveStale() {
		if writers := e.cluster.PossibleWriters(); len(writers) > 0 {
			text = fmt.Sprintf("the store is unavailable here, but %s may still write to it, "+
				"so this node serves nothing from memory: restore its connection to the store; "+
				"to serve stale data in such an outage, "+
				"start the nodes with --near.prefer=availability", strings.Join(writers, ", "))
		}
	}
	e.opts.problems.Set(health.Isolated, text)
}
