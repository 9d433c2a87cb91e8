package cluster

import (
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// outage decides how long cache entries stay usable after the node records in the store became unreadable.
//
// The records are the only complete list of the nodes that can write, so a successful read vouches for the cache for
// MaxLag at most. A failed read proves nothing: this node may be the only one that cannot reach the store. It therefore
// needs a confirmation, no older than MaxLag, that the store is down for the others too. Either of these suffices:
//
//   - Every member, and every node that was registered at the last successful read and has not left, confirms.
//   - The nodes hold the store themselves, and a majority of its voters confirm. No write can then reach a quorum.
//
// The lock of peerHealth guards all fields.
type outage struct {
	registered map[proto.Sender]bool // the other nodes at the last successful read, without those that have left
	failed     time.Time             // when the last failed read began
	voters     []string              // the embedded store's voters; nil for an external store
	// A majority of the voters has confirmed the outage without interruption between these times. Both are zero until a
	// majority confirms.
	noQuorumFrom, noQuorumUntil time.Time
}

// StoreDown records that a read of the node records, begun at the given time, has failed or stalled. voters names the
// store's voting members if the store is embedded, and is nil otherwise.
//
// Until the next call to [Cluster.SetRegisteredNodes], this node confirms the outage to its peers, and [Cluster.InSync]
// depends on their confirmations. Call StoreDown for every such read, because its effect expires after [MaxLag].
func (c *Cluster) StoreDown(at time.Time, voters []string) {
	if began := c.health.storeDown(at, voters); began {
		for _, peer := range c.members.live() {
			c.broadcaster.queueHeartbeat(peer.sender)
		}
	}
}

// PossibleWriters returns the sorted names of the nodes that keep this node from using its cache during a store outage,
// because they have not confirmed the outage. It returns nil if InSync is true, or if the last successful read of the
// node records began less than [MaxLag] ago.
func (c *Cluster) PossibleWriters() (names []string) {
	h, now := c.health, c.now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.inSync(now) || h.lastRead.IsZero() || clock.Elapsed(h.lastRead, now) < MaxLag {
		return nil
	}
	h.confirmations(func(node proto.Sender, at time.Time) {
		if clock.Elapsed(at, now) >= MaxLag {
			names = append(names, node.Node)
		}
	})
	for node := range h.unreachable {
		names = append(names, node.Node)
	}
	return sortedSet(names)
}

// register records a successful read of the node records.
func (o *outage) register(r records, self proto.Sender) {
	*o = outage{registered: map[proto.Sender]bool{}, failed: o.failed}
	for _, sender := range r.alive {
		if sender.Node != self.Node && !slices.Contains(r.left, sender) {
			o.registered[sender] = true
		}
	}
}

// storeDown records a failed read and reports whether it starts an outage.
func (h *peerHealth) storeDown(at time.Time, voters []string) (began bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.down()
	h.outage.failed = later(h.outage.failed, at)
	h.outage.voters = voters
	h.refresh()
	return !before && h.down()
}

// down reports whether the latest read of the node records has failed or stalled. The caller holds the lock.
func (h *peerHealth) down() bool { return h.outage.failed.After(h.lastRead) }

// inOutage is like down for a caller that does not hold the lock.
func (h *peerHealth) inOutage() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.down()
}

// storeDownFor returns proto.Heartbeat.StoreDownFor. The caller holds the lock.
func (h *peerHealth) storeDownFor(now time.Time) time.Duration {
	if !h.down() {
		return 0
	}
	return max(now.Sub(h.lastRead), time.Microsecond) // very long if no read has succeeded yet
}

// noteStore records and reports whether a heartbeat confirms the outage. It does not if the peer's last successful read
// of the store was MaxLag or more after this node's: other nodes may have registered and written in between. The caller
// holds the lock.
func (h *peerHealth) noteStore(l *link, m proto.Heartbeat, at time.Time) (confirms bool) {
	sent, ok := l.sentAt(m.Echo)
	if !ok || m.StoreDownFor == 0 || at.Sub(h.lastRead)-m.StoreDownFor >= MaxLag {
		return false
	}
	l.storeDownAt = later(l.storeDownAt, sent)
	return true
}

// joinedInOutage reports whether a peer has joined during a store outage and has not echoed a heartbeat yet. Normally a
// new peer puts this node out of sync until its first echo, but in an outage that would fail reads. So the peer gets
// MaxLag to confirm the outage; see confirmations. The caller holds the lock.
func (h *peerHealth) joinedInOutage(peer proto.Sender, l *link) bool {
	return h.down() && l.knownUntil.IsZero() && !h.outage.registered[peer]
}

// confirmations calls visit for each node whose confirmation is needed, with the time of its last one. The caller holds
// the lock.
func (h *peerHealth) confirmations(visit func(node proto.Sender, at time.Time)) {
	for sender, l := range h.known {
		switch {
		case h.outage.registered[sender]:
			visit(sender, l.storeDownAt)
		case l.replaced.IsZero():
			visit(sender, later(l.storeDownAt, l.since))
		}
	}
	for sender := range h.outage.registered {
		if h.known[sender] == nil {
			visit(sender, time.Time{})
		}
	}
}

// nodesKnownUntil returns the time up to which no node unknown to this one can have written. The caller holds the lock.
func (h *peerHealth) nodesKnownUntil() time.Time {
	confirmed := h.outage.failed
	if h.down() {
		h.confirmations(func(_ proto.Sender, at time.Time) { confirmed = earlier(confirmed, at) })
	}
	return later(h.lastRead, confirmed)
}

// extendByQuorum advances knownUntil to the last time at which the embedded store is known to have had no quorum. No
// node can write without a quorum, so not even an unreachable one has published anything in that period. The period
// must have begun while this node was still in sync, or invalidations from before it may be missing. The caller holds
// the lock.
func (h *peerHealth) extendByQuorum(knownUntil time.Time) time.Time {
	o := &h.outage
	if !h.down() || len(o.voters) == 0 {
		return knownUntil
	}
	confirmed := make([]time.Time, len(o.voters))
	if i := slices.Index(o.voters, h.self.Node); i >= 0 {
		confirmed[i] = o.failed
	}
	for sender, l := range h.known {
		if i := slices.Index(o.voters, sender.Node); i >= 0 {
			confirmed[i] = later(confirmed[i], l.storeDownAt)
		}
	}
	slices.SortFunc(confirmed, func(a, b time.Time) int { return b.Compare(a) })
	// Exactly half of the voters would also deny a quorum, but not if a voter was added without this node's knowledge.
	if at := confirmed[len(confirmed)/2]; at.After(o.noQuorumUntil) {
		if at.Sub(o.noQuorumUntil) >= MaxLag {
			o.noQuorumFrom = at
		}
		o.noQuorumUntil = at
	}
	if o.noQuorumFrom.Sub(knownUntil) >= MaxLag {
		return knownUntil
	}
	return later(knownUntil, o.noQuorumUntil)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
