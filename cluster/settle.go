package cluster

import (
	"context"
	"time"

	"klatch/internal/clock"
)

// settlePoll is how often Settle looks at the peers that are late.
const settlePoll = 25 * time.Millisecond

// Settle waits until each peer has applied all that this node has published, or is out of sync. That takes a round trip
// if all peers respond, and at most [MaxLag]. Calls that wait for the same peer share a deadline, after which calls no
// longer wait for that peer. Settle returns early if ctx is done.
//
// registered is the time since which the store has had a live record of this node without interruption, or zero if it
// may have none. A peer that has not read this record stays in sync without this node's heartbeats.
func (c *Cluster) Settle(ctx context.Context, registered time.Time) {
	began := c.now()
	unconfirmed, batch := c.confirm(ctx, nil)
	if len(unconfirmed) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, MaxLag-c.now().Sub(began))
	defer cancel()
	if batch == unsent {
		<-ctx.Done()
		return
	}
	c.health.withholdEchoes(batch)
	for c.health.mayServeStale(batch, registered, c.now()) {
		if clock.Sleep(ctx, settlePoll) != nil {
			return
		}
	}
}

// withholdEchoes lets the peers that lack a batch fall out of sync, unless they acknowledge it. Otherwise a peer whose
// heartbeats still arrive would get a new deadline with each of them.
func (h *peerHealth) withholdEchoes(batch uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, link := range h.known {
		if !link.owesAck() {
			link.owed = batch
		}
	}
}

// mayServeStale reports whether some node may be in sync although it lacks a batch.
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
	if !lacking { // among the nodes that this one knows
		return clock.Elapsed(h.lastRead, now) >= MaxLag && now.Sub(registered) < MaxLag
	}
	return registered.IsZero() || h.mayLackQuorum() || now.Sub(vouched) < MaxLag
}

// mayLackQuorum reports whether the voters of an embedded store may be keeping nodes in sync that cannot reach this
// one; see extendByQuorum. The caller holds the lock.
func (h *peerHealth) mayLackQuorum() bool { return h.down() && len(h.outage.voters) > 0 }
