package cluster

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
)

// Stats holds the bus's cumulative counters.
type Stats struct {
	BatchesSent, ItemsSent         uint64 // counted once, not per peer
	BatchesReceived, ItemsReceived uint64

	SendErrors   uint64            // messages not sent because the peer was congested or had departed
	SendDrops    uint64            // notifications dropped from a full queue; peers detect a gap
	ReceiveDrops uint64            // arrivals dropped from a full inbox
	Unknown      uint64            // messages and notifications of unknown type
	DecodeErrors uint64            // malformed messages
	Barriers     map[string]uint64 // staleness barriers, by reason
	Rejected     map[string]uint64 // messages rejected from non-members, by reason

	// Staleness is the time since this node last had every peer's notifications. InSync reports whether the cache may
	// be used without checking the store. Bypassed is the total time spent out of sync.
	Staleness time.Duration
	InSync    bool
	Bypassed  time.Duration
	// Propagation is the one-way latency to peers, estimated as half the heartbeat round-trip time. It excludes
	// queueing delay.
	Propagation Histogram

	Relay   RelayStats
	Streams StreamStats
}

// RelayStats counts the notifications that took a detour around a broken link.
type RelayStats struct {
	Sent      uint64 // offered to gossip by this node, once per target; under load, most are then dropped
	Forwarded uint64 // passed on for other nodes
	Received  uint64 // applied by this node as their target
}

// Histogram is a snapshot of measured durations.
type Histogram struct {
	Count   uint64
	Sum     time.Duration
	Buckets []uint64 // counts, by exponentially growing upper bound
}

// counters is a Stats that is safe for concurrent use.
type counters struct {
	otherKey atomic.Pointer[time.Time] // when the last message with an unknown key arrived

	mu sync.Mutex // guards Stats
	Stats
}

func newCounters() *counters {
	return &counters{Stats: Stats{Barriers: map[string]uint64{}, Rejected: map[string]uint64{}}}
}

// add adds n to one of the counters.
func (c *counters) add(counter *uint64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	*counter += uint64(n)
}

// addReason increments the counter for reason.
func (c *counters) addReason(reasons map[string]uint64, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	reasons[reason]++
}

// Stats returns a snapshot of the counters.
func (c *Cluster) Stats() Stats {
	now := c.now()
	c.health.account(now)
	c.stats.mu.Lock()
	defer c.stats.mu.Unlock()
	stats := c.stats.Stats
	stats.Barriers, stats.Rejected = maps.Clone(stats.Barriers), maps.Clone(stats.Rejected)
	if state := c.health.syncState.Load(); state != nil {
		stats.InSync = state.holds(now)
		stats.Staleness = clock.Elapsed(state.knownUntil, now)
	}
	bypassed, propagation := c.health.measured()
	stats.Bypassed = bypassed
	stats.Propagation = Histogram(propagation)
	stats.Streams = c.peerStreams.stats()
	return stats
}

// SawOtherKey reports whether a message that none of this node's keys decrypts has arrived within the given time.
func (c *Cluster) SawOtherKey(within time.Duration) bool {
	at := c.stats.otherKey.Load()
	return at != nil && clock.Elapsed(*at, c.now()) < within
}
