package node

import (
	"strings"

	"klatch/internal/telemetry/health"
)

// serveStale reports whether cache entries that may have missed an invalidation are served now.
func (s *services) serveStale() bool {
	return s.config.Near.PreferAvailability && s.storage.observed.Down()
}

// checkIsolation makes the node not ready while it can serve neither from the store nor from memory.
func (s *services) checkIsolation() {
	var writers []string
	if s.storage.observed.Down() && !s.serveStale() {
		writers = s.publisher.PossibleWriters()
	}
	s.problems.SetIf(len(writers) > 0, health.Isolated,
		"the store is unavailable here, but %s may still write to it, so this node serves nothing from memory: "+
			"restore its connection to the store; to serve stale data in such an outage, "+
			"start the nodes with --near.prefer=availability", strings.Join(writers, ", "))
}

// InSharedOutage reports whether the store fails for every node, so that a client gains nothing by trying another.
func (n *Node) InSharedOutage() bool {
	ready, _ := n.Ready()
	// A partitioned node has no live peers to compare with, and stays ready if it prefers availability.
	return ready && n.storage.observed.InSharedOutage() && len(n.cluster.PossibleWriters()) == 0
}

// isStoreImpaired reports whether the store fails or stalls for writes, or for some keys.
func (s *services) isStoreImpaired() bool {
	has := s.problems.Has
	return has(health.StoreReadOnly) || has(health.StandbyMissing) || has(health.StorePartial)
}
