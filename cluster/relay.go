package cluster

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

const (
	// maxRetainedBytes bounds the batches that are kept for relaying. They are kept for overdueAfter, so it takes about
	// 40,000 notifications per second to reach the bound.
	maxRetainedBytes = 4 << 20
	// relayItemBytes is the size at which the notifications for a peer are split into several messages. Two of these
	// fit in a gossip packet.
	relayItemBytes = 550
	// maxRelayedAtOnce bounds the notifications of each priority that one check of a link relays. That limits what a
	// crashed peer costs a busy cluster until it is declared dead.
	maxRelayedAtOnce = 2048
	// relayHops is the initial proto.Relay.HopLimit.
	relayHops = 3
	// maxSeenRelays is the number of recent messages whose duplicates a node recognizes, at least.
	maxSeenRelays = 4096
)

// relay takes notifications around a broken link; see "Relaying" in the package documentation. A node has three roles:
// it gossips its own notifications for a peer that has not acknowledged them, forwards those of other nodes, and
// applies those of which it is the target.
type relay struct {
	*shared
	queue *gossipQueue

	mu            sync.Mutex  // guards the two fields below
	retained      []sentBatch // oldest first
	retainedBytes int

	lastID uint64 // owned by Cluster.watchLinks

	seen, seenEarlier map[relayID]bool // two generations, owned by the receiver
}

// sentBatch is a proto.Batch that a peer may not have received. It stays encoded, because it is rarely needed.
type sentBatch struct {
	seq     uint64
	at      time.Time
	message []byte
}

type relayID struct{ incarnation, id uint64 }

func newRelay(parts *shared) *relay {
	nodes := func() int { return len(parts.members.live()) + 1 }
	return &relay{shared: parts, queue: newGossipQueue(nodes), seen: map[relayID]bool{}}
}

// retain keeps a batch until release. A successful write to a connection does not prove that the batch has arrived.
func (r *relay) retain(batch sentBatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.retainedBytes+len(batch.message) <= maxRetainedBytes {
		r.retained = append(r.retained, batch)
		r.retainedBytes += len(batch.message)
	}
}

// release drops the batches up to the number last.
func (r *relay) release(last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for ; n < len(r.retained) && r.retained[n].seq <= last; n++ {
		r.retainedBytes -= len(r.retained[n].message)
	}
	r.retained = slices.Delete(r.retained, 0, n)
}

// sendUnacknowledged gossips the notifications that target has not acknowledged, unless an earlier call has done so.
func (r *relay) sendUnacknowledged(target proto.Sender) {
	r.mu.Lock()
	batches := r.health.takeUnacknowledged(target, r.retained)
	r.mu.Unlock()
	var first, rest []proto.Notification
	for _, sent := range batches {
		message, _ := proto.DecodeMessage(sent.message) // on failure, a peer could not have read it either
		batch, _ := message.(proto.Batch)
		for _, item := range batch.Items {
			switch {
			case !worthRelaying(item):
			case hasPriority(item):
				first = append(first, item)
			default:
				rest = append(rest, item)
			}
		}
	}
	// Gossip finds a path if there is one, but has no room for a burst of logouts. So those also go over TCP to one
	// member, which most likely reaches the target.
	r.send(target, first, r.anyResponsivePeer(target))
	r.send(target, rest, nil)
}

// anyResponsivePeer returns a random peer that responds on the direct link, other than except, or nil if there is none.
func (r *relay) anyResponsivePeer(except proto.Sender) *peer {
	peers := r.members.live()
	for _, i := range rand.Perm(len(peers)) {
		sender := peers[i].sender
		if sender != except && !r.health.ended(sender) && !r.health.suspects(sender, r.now()) {
			return peers[i]
		}
	}
	return nil
}

// worthRelaying reports whether a notification is of any use after the delay of gossip.
func worthRelaying(item proto.Notification) bool {
	switch item.(type) {
	case proto.Touched: // new access times are frequent, and nobody waits for them
		return false
	case proto.NextWriter: // the target would wait for a writer that has finished
		return false
	}
	return true
}

// hasPriority reports whether a notification may end a session, or a request is waiting for the lock that it concerns.
func hasPriority(item proto.Notification) bool {
	switch item := item.(type) {
	case proto.Invalidate: // "log out everywhere" writes the user's record, and "log out everyone" the tenant's epoch
		kind := item.Key.Kind
		return kind == proto.KindSession && item.Dead || kind == proto.KindUser || kind == proto.KindEpoch
	case proto.Event:
		return item.Cause == proto.Rotated || hasPriority(item.Invalidate())
	case proto.Waiting, proto.LeaseFreed:
		return item.Urgent()
	}
	return false
}

// send packs items into messages for target, and gossips them. It also sends them directly to via, unless that is nil.
func (r *relay) send(target proto.Sender, items []proto.Notification, via *peer) {
	r.stats.add(&r.stats.Relay.Sent, len(items))
	items = items[:min(len(items), maxRelayedAtOnce)]
	for len(items) > 0 {
		n := fitting(items, relayItemBytes)
		r.lastID++
		m := proto.Relay{Sender: r.self, Target: target, ID: r.lastID, HopLimit: relayHops, Items: items[:n]}
		r.gossip(m)
		if via != nil {
			r.conns.send(proto.EncodeMessage(m), via)
		}
		items = items[n:]
	}
}

// fitting returns how many of the first items fit in limit bytes, but at least one.
func fitting(items []proto.Notification, limit int) int {
	for i, item := range items {
		limit -= len(proto.EncodeNotification(item))
		if limit < 0 {
			return max(i, 1)
		}
	}
	return len(items)
}

func (r *relay) gossip(m proto.Relay) {
	r.queue.add(proto.EncodeMessage(m), slices.ContainsFunc(m.Items, hasPriority))
}

// receive applies a message or forwards it, once. It leaves the sender's batch numbers and link alone, since other
// notifications from that sender may have been lost.
func (r *relay) receive(m proto.Relay, handler Handler) {
	if m.Sender == r.self || !r.firstSight(m) {
		return
	}
	if m.Target != r.self {
		r.forward(m)
		return
	}
	for _, item := range m.Items {
		handler.Apply(m.Sender, item)
	}
	r.stats.add(&r.stats.Relay.Received, len(m.Items))
}

// forward passes on another node's message, which memberlist does not do by itself.
func (r *relay) forward(m proto.Relay) {
	switch target := r.members.find(m.Target); {
	case target == nil: // it has left, or memberlist has declared it dead
		return
	case !r.broken(m.Target):
		r.conns.send(proto.EncodeMessage(m), target)
	case m.HopLimit == 0:
		return
	default:
		m.HopLimit--
		r.gossip(m)
	}
	r.stats.add(&r.stats.Relay.Forwarded, len(m.Items))
}

// firstSight records a message, and reports whether it is new. Gossip delivers each message several times.
func (r *relay) firstSight(m proto.Relay) bool {
	id := relayID{m.Sender.Incarnation, m.ID}
	if r.seen[id] || r.seenEarlier[id] {
		return false
	}
	if len(r.seen) >= maxSeenRelays {
		r.seenEarlier = r.seen
		r.seen = map[relayID]bool{}
	}
	r.seen[id] = true
	return true
}

// broken reports whether a peer does not respond on the direct link, although it has neither left nor restarted. It may
// also have crashed: only memberlist can tell, by probing it through other members.
func (r *relay) broken(peer proto.Sender) bool {
	return r.health.suspects(peer, r.now()) && !r.senders.left(peer)
}

// RelayedMembers returns the sorted names of the members that do not respond directly, so that this node relays its
// notifications for them through the others. That includes a crashed member until memberlist declares it dead.
func (c *Cluster) RelayedMembers() (names []string) {
	for _, peer := range c.members.live() {
		if c.relay.broken(peer.sender) {
			names = append(names, peer.sender.Node)
		}
	}
	return sortedSet(names)
}

// suspects reports whether a peer is suspected, unless a later incarnation has replaced it.
func (h *peerHealth) suspects(peer proto.Sender, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && link.replaced.IsZero() && link.suspected(now)
}

// takeUnacknowledged returns the batches that were sent to peer, and are neither acknowledged nor relayed. From then on
// they count as relayed.
func (h *peerHealth) takeUnacknowledged(peer proto.Sender, batches []sentBatch) (taken []sentBatch) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil {
		return nil
	}
	for _, batch := range batches {
		if batch.seq > max(link.acked, link.relayed) && !batch.at.Before(link.since) {
			taken = append(taken, batch)
			link.relayed = batch.seq
		}
	}
	return taken
}
