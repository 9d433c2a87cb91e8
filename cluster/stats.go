package cluster

import (
	"maps"
	"sync"
	"time"

	"klatch/internal/telemetry/metrics"
)

// Stats counts what the bus has done since the start.
type Stats struct {
	BatchesSent, ItemsSent         uint64 // each batch and item counts once, not once for each peer
	BatchesReceived, ItemsReceived uint64

	HeartbeatsSent uint64            // by datagram and by TCP
	SendErrors     uint64            // messages that the network refused
	SendDrops      uint64            // items that did not fit into the queue; peers notice a gap
	ReceiveDrops   uint64            // arrivals that did not fit into the inbox
	Gaps           uint64            // ranges of missing batches that were not repaired; a fence was raised instead
	RepairRequests uint64            // requests for missing batches
	Repairs        uint64            // missing batches that arrived after a request
	Duplicates     uint64            // batches that had arrived before
	Unknown        uint64            // messages and items of types that this release does not know
	DecodeErrors   uint64            // messages that could not be read
	Fences         map[string]uint64 // by reason
	Rejected       map[string]uint64 // refused messages from senders that are not members, by reason

	// Staleness is the time since this node last had all news of every peer. InSync is true if copies may be used without
	// checking the store. Bypassed is the total time during which InSync was false.
	Staleness time.Duration
	InSync    bool
	Bypassed  time.Duration
	// Propagation is how long packets take to reach a peer: half of the round-trip time of heartbeats. It does not
	// include the time that news waits in the queue.
	Propagation metrics.Distribution
}

// counters are the counts of a cluster since its start.
type counters struct {
	mu sync.Mutex // guards Stats
	Stats
}

func newCounters() *counters {
	return &counters{Stats: Stats{Fences: map[string]uint64{}, Rejected: map[string]uint64{}}}
}

// add adds n to one of the counters.
func (c *counters) add(counter *uint64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*counter += uint64(n)
}

// addReason adds one to the counter of a reason.
func (c *counters) addReason(reasons map[string]uint64, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	reasons[reason]++
}

// Stats returns the counts so far.
func (c *Cluster) Stats() Stats {
	now := c.now()
	c.health.account(now)
	c.stats.mu.Lock()
	defer c.stats.mu.Unlock()
	stats := c.stats.Stats
	stats.Fences, stats.Rejected = maps.Clone(stats.Fences), maps.Clone(stats.Rejected)
	stats.Staleness, stats.InSync = c.health.staleness(now)
	stats.Bypassed, stats.Propagation = c.health.measured()
	return stats
}
