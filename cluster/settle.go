package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"klatch/internal/clock"
)

// settlePoll is how often Settle looks at the peers that are late.
const settlePoll = 25 * time.Millisecond

// Settle waits until each peer has applied all that this node has published, or is out of sync. That takes a round trip
// if all peers respond, and at most [MaxLag]. Calls that wait for the same peer share a deadline, after which calls no
// longer wait for that peer. Settle fails only if ctx is done first, with an error that names the late peers.
//
// registered is the time since which the store has had a live record of this node without interruption, or zero if it
// may have none. A peer that has not read this record stays in sync without this node's heartbeats.
func (c *Cluster) Settle(ctx context.Context, registered time.Time) error {
	deadline := time.Now().Add(MaxLag)
	unconfirmed, batch := c.confirm(ctx, nil)
	if len(unconfirmed) == 0 {
		return nil
	}
	if batch != unsent {
		c.health.withholdEchoes(batch)
	}
	for time.Now().Before(deadline) && (batch == unsent || c.health.mayServeStale(batch, registered, c.now())) {
		if err := clock.Sleep(ctx, min(settlePoll, time.Until(deadline))); err != nil {
			return fmt.Errorf("applied, but %s may serve the old state for up to %v: %w",
				strings.Join(unconfirmed, ", "), MaxLag, err)
		}
	}
	return nil
}

// withholdEchoes stops echoing the heartbeats of each peer until it has acknowledged batch. Every echo can keep a peer
// in sync for another MaxLag, so Settle would otherwise have to wait anew after each heartbeat of a late peer.
func (h *peerHealth) withholdEchoes(batch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, link := range h.known {
		if !link.owesAck() {
			link.owed = batch
		}
	}
}

// mayServeStale reports whether some node may still serve from its cache although it has not applied batch. Such a node
// stays in sync for up to MaxLag after this node last echoed it, or after this node registered, since it may not have
// read the new record yet. There is no such limit while this node is unregistered, or if mayLackQuorum.
func (h *peerHealth) mayServeStale(batch uint64, registered, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	lacking := len(h.unreachable) > 0
	vouched := later(h.vouched, registered)
	for _, link := range h.known {
		if link.acked < batch && link.replaced.IsZero() {
			lacking = true
			vouched = later(vouched, link.echoed)
		}
	}
	// If all known nodes have the batch, only an unknown one can lack it. That takes an outdated list of nodes here,
	// and a registration so recent that the unknown node may not have read it.
	if !lacking {
		return clock.Elapsed(h.lastRead, now) >= MaxLag && now.Sub(registered) < MaxLag
	}
	return registered.IsZero() || h.mayLackQuorum() || now.Sub(vouched) < MaxLag
}

// mayLackQuorum reports whether the voters of an embedded store may be keeping nodes in sync that cannot reach this
// one; see extendByQuorum. The caller holds the lock.
func (h *peerHealth) mayLackQuorum() bool { return h.down() && len(h.outage.voters) > 0 }
