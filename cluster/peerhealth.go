package cluster

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/metrics"
	"klatch/proto"
)

// peerHealth decides whether this node is in sync, that is, has every notification that its peers published more than
// MaxLag ago. It keeps a link per live peer, which records how far the peer's notifications are known to be complete.
// members decides which peers are live and calls track on every change.
type peerHealth struct {
	self proto.Sender

	// checked is closed after the first read of the node records. Until then, other nodes may exist unnoticed.
	checked chan struct{}

	syncState atomic.Pointer[syncState] // nil if out of sync

	mu    sync.Mutex             // guards the fields below
	known map[proto.Sender]*link // live peers, plus removed ones that depart has not handled yet
	// unreachable holds nodes that are out of contact but may still write to the store: failed members, and registered
	// nodes that are not members.
	unreachable map[proto.Sender]unreachable
	lastRead    time.Time // when the last successful read of the node records began
	lastBarrier time.Time // when the staleness barrier was last raised
	outage      outage
	waiters     []*waiter
	// vouched is like link.echoed for the nodes that have no link: they may stay in sync until vouched + MaxLag. It
	// covers the echoes sent to members that have since failed, and the last outage of an embedded store, in which
	// nodes needed no echo from this one. See mayServeStale.
	vouched time.Time

	accounted   time.Time         // when account last updated bypassed
	bypassed    time.Duration     // total time spent out of sync
	propagation metrics.Histogram // one-way latency to peers
}

type unreachable struct {
	since      time.Time // when the member failed, or when the read that found its record began
	knownUntil time.Time // from the failed member's link; zero if there was none
}

// syncState holds the lowest knownUntil of all links, including the links to failed members. It is also limited by
// the time up to which the set of nodes is known; see outage.
type syncState struct {
	knownUntil time.Time
}

func (t *syncState) holds(now time.Time) bool {
	return t != nil && clock.Elapsed(t.knownUntil, now) < MaxLag
}

func newPeerHealth(self proto.Sender, now time.Time) *peerHealth {
	return &peerHealth{
		self: self, accounted: now, checked: make(chan struct{}),
		known: map[proto.Sender]*link{}, unreachable: map[proto.Sender]unreachable{},
	}
}

// inSync reports whether the cache may be used without checking the store.
func (h *peerHealth) inSync(now time.Time) bool { return h.syncState.Load().holds(now) }

// dependsOn reports whether a link with this knownUntil may be the one that determines syncState. If not, advancing the
// link needs no refresh.
func (h *peerHealth) dependsOn(knownUntil time.Time) bool {
	t := h.syncState.Load()
	return t == nil || t.knownUntil.Equal(knownUntil)
}

// refresh recomputes syncState. The caller holds the lock.
func (h *peerHealth) refresh() {
	if h.lastRead.IsZero() {
		h.syncState.Store(nil)
		return
	}
	limits := make([]time.Time, 0, len(h.known)+len(h.unreachable)+1)
	for sender, link := range h.known {
		if link.replaced.IsZero() && !h.joinedInOutage(sender, link) {
			limits = append(limits, link.knownUntil)
		}
	}
	for _, node := range h.unreachable {
		limits = append(limits, node.knownUntil)
	}
	limits = append(limits, h.nodesKnownUntil())
	lowest := slices.MinFunc(limits, time.Time.Compare)
	if lowest.IsZero() {
		h.syncState.Store(nil)
		return
	}
	h.syncState.Store(&syncState{knownUntil: h.extendByQuorum(lowest)})
}

// track updates the links after a membership change. The node is out of sync until every new peer has replied to a
// heartbeat. A removed peer's link continues to count until depart runs.
func (h *peerHealth) track(live map[proto.Sender]*peer, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, link := range h.known {
		gone := live[sender] == nil
		if link.lost && !gone {
			// The incarnation has rejoined. Treat its next heartbeat as its first, so that replaceOthers marks the
			// node's other incarnations as replaced.
			link.lastSent = 0
		}
		link.lost = gone
	}
	for sender := range live {
		if h.known[sender] == nil {
			h.known[sender] = &link{since: now}
			if sender.Node == h.self.Node {
				h.known[sender].replaced = now // this node is the later incarnation
			}
		}
		delete(h.unreachable, sender)
	}
	h.refresh()
}

// depart removes a lost peer's link. ok is false if the peer has rejoined. failed is true if it neither left nor was
// replaced by a later incarnation, in which case it may still be writing to the store from across a network partition.
func (h *peerHealth) depart(peer proto.Sender, left bool, now time.Time) (failed, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil || !link.lost {
		return false, false
	}
	delete(h.known, peer)
	failed = !left && link.replaced.IsZero()
	if failed {
		h.unreachable[peer] = unreachable{now, link.knownUntil}
		h.vouched = later(h.vouched, link.echoed)
	} else {
		h.stopWaitingFor(peer)
	}
	if left {
		delete(h.outage.registered, peer)
	}
	h.reviveName(peer.Node)
	h.refresh()
	return failed, true
}

// reviveName runs after an incarnation has departed. If all remaining incarnations of the node are marked as replaced,
// their replacement is gone, so it clears the marks. The caller holds the lock.
func (h *peerHealth) reviveName(name string) {
	if name == h.self.Node {
		return // this node is the later incarnation
	}
	var over []*link
	for sender, link := range h.known {
		switch {
		case sender.Node != name:
		case link.replaced.IsZero():
			return
		default:
			over = append(over, link)
		}
	}
	for _, link := range over {
		link.replaced = time.Time{}
	}
}

// peersWhere returns the peers whose links satisfy condition.
func (h *peerHealth) peersWhere(condition func(proto.Sender, *link) bool) (peers []proto.Sender) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, link := range h.known {
		if condition(sender, link) {
			peers = append(peers, sender)
		}
	}
	return peers
}

// ended reports whether a later incarnation has replaced peer; see link.replaced.
func (h *peerHealth) ended(peer proto.Sender) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.replaced.IsZero()
}

// unreachableNames returns the names of the unreachable nodes.
func (h *peerHealth) unreachableNames() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender := range h.unreachable {
		names = append(names, sender.Node)
	}
	return names
}

// onHeartbeat processes a heartbeat. It reports whether this is the peer's first, or the first to prove a replaced or
// silent peer alive.
func (h *peerHealth) onHeartbeat(m proto.Heartbeat, at time.Time) (first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[m.Sender]
	if link == nil {
		return false // not currently a member
	}
	first = link.lastSent == 0
	if first {
		h.replaceOthers(m.Sender, at)
	}
	if link.aliveAfter(link.replaced, m) {
		link.replaced = time.Time{}
		first = true
	}
	if link.aliveAfter(link.silent, m) {
		link.silent = time.Time{}
		first = true
	}
	before := link.knownUntil
	measured := link.onHeartbeat(m, at)
	// The barrier may stand for a lost warning of a future change, which the peer has not repeated yet (see
	// RepeatWithin). Until it has had time to, its notifications count as complete only up to the barrier.
	if since := link.knownUntil.Sub(h.lastBarrier); 0 < since && since < RepeatWithin {
		link.knownUntil = h.lastBarrier
	}
	confirms := h.noteStore(link, m, at)
	if first || confirms || link.knownUntil.After(before) && h.dependsOn(before) {
		h.refresh()
	}
	if measured {
		h.propagation.Observe(link.rtt / 2)
	}
	for _, w := range h.waiters {
		if m.Applied >= w.seq {
			w.confirmed(m.Sender)
		}
	}
	return first
}

// noteBarrier records that the staleness barrier is about to be raised.
func (h *peerHealth) noteBarrier(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastBarrier = now
}

// replacedBy returns the incarnations that onHeartbeat will mark as replaced at the next heartbeat from peer.
func (h *peerHealth) replacedBy(peer proto.Sender) (others []proto.Sender) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if link := h.known[peer]; link == nil || link.lastSent != 0 {
		return nil
	}
	for other := range h.known {
		if other.Node == peer.Node && other != peer {
			others = append(others, other)
		}
	}
	return others
}

// replaceOthers handles a peer's first heartbeat by marking the node's other incarnations as replaced. If one is still
// alive, its next reply clears the mark. The caller holds the lock.
func (h *peerHealth) replaceOthers(peer proto.Sender, at time.Time) {
	for other, link := range h.known {
		if other.Node == peer.Node && other != peer {
			link.replaced = at
			h.stopWaitingFor(other)
		}
	}
}

// records is the result of one read of the node records.
type records struct {
	at    time.Time // when the read began
	ended time.Time
	alive []proto.Sender
	left  []proto.Sender // the nodes in alive that have announced their departure
}

// expired reports whether this read proves that the record of an unreachable node has expired.
func (r records) expired(sender proto.Sender, node unreachable) bool {
	return r.at.After(node.since) && !slices.Contains(r.alive, sender)
}

// lapsed reports whether an unreachable node's record has expired. If so, the caller must raise the staleness barrier
// before calling setRegistered, because the dead node's last notifications may have been lost.
func (h *peerHealth) lapsed(r records) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, node := range h.unreachable {
		if r.expired(sender, node) {
			return true
		}
	}
	return false
}

// setRegistered applies a successful read of the node records. An unreachable node whose record has expired is
// forgotten. A registered node without a link becomes unreachable, unless ignore returns true for it.
func (h *peerHealth) setRegistered(r records, ignore func(proto.Sender) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.unreachable, r.expired)
	for _, sender := range r.alive {
		if _, listed := h.unreachable[sender]; h.known[sender] == nil && !listed && !ignore(sender) {
			h.unreachable[sender] = unreachable{since: r.at}
		}
	}
	if !h.hasChecked() {
		close(h.checked)
	}
	if h.mayLackQuorum() {
		h.vouched = later(h.vouched, r.ended)
	}
	h.lastRead = r.at
	h.outage.register(r, h.self)
	h.refresh()
}

// outgoing is a heartbeat that is about to be sent.
type outgoing struct {
	to         *peer
	heartbeat  proto.Heartbeat
	receivedAt time.Time // when the echoed heartbeat arrived
}

// draft starts a heartbeat that echoes the peer's latest one. Call it before draining the queue, so that the
// heartbeat's batch number covers everything published before the echo was read.
func (h *peerHealth) draft(to *peer, poll bool) outgoing {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := outgoing{to: to, heartbeat: proto.Heartbeat{To: to.sender.Incarnation, Poll: poll}}
	if link := h.known[to.sender]; link != nil && !link.owesAck() {
		out.heartbeat.Echo, out.receivedAt = link.lastSent, link.receivedAt
		link.echoed = link.receivedAt
	}
	return out
}

// complete timestamps a heartbeat and must be called just before sending. It returns false if the peer is gone.
func (h *peerHealth) complete(out *outgoing, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[out.to.sender]
	if link == nil {
		return false
	}
	out.heartbeat.Sent = link.send(now)
	out.heartbeat.StoreDownFor = h.storeDownFor(now)
	out.heartbeat.Expedite = now.Before(link.expediteUntil)
	if out.heartbeat.Echo != 0 {
		out.heartbeat.Held = now.Sub(out.receivedAt)
	}
	if out.heartbeat.Poll {
		link.requested = now
		if link.pendingSince.IsZero() {
			link.pendingSince = now
		}
		if link.unechoedSince.IsZero() {
			link.unechoedSince = now
		}
	}
	return true
}

// wants reports whether to poll peer now, and whether to mark it as failed.
func (h *peerHealth) wants(peer proto.Sender, now time.Time) (poll, silent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if link := h.known[peer]; link != nil && link.replaced.IsZero() {
		return link.wants(now), link.fallsSilent(now)
	}
	return false, false
}

// quietUntil reports whether this node stays in sync until then without polling a peer, even if no heartbeat arrives.
func (h *peerHealth) quietUntil(then time.Time) bool {
	polled := h.peersWhere(func(_ proto.Sender, l *link) bool { return l.needsPolling(then) })
	return len(polled) == 0 && h.inSync(then)
}

// silence marks a peer as unresponsive. It returns false if the peer is already marked or is not a member.
func (h *peerHealth) silence(peer proto.Sender, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil || link.lost || !link.silent.IsZero() {
		return false
	}
	link.silent = now
	for _, w := range h.waiters {
		w.giveUp(peer)
	}
	return true
}

// isSilent reports whether peer is marked as unresponsive.
func (h *peerHealth) isSilent(peer proto.Sender) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.silent.IsZero()
}

// account adds the time since its last call to bypassed if the node is out of sync. It only samples the state, so it
// must be called frequently.
func (h *peerHealth) account(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if elapsed := now.Sub(h.accounted); elapsed > 0 && !h.inSync(now) {
		h.bypassed += elapsed
	}
	h.accounted = now
}

// ClockOffsets returns how far each peer's wall clock is ahead of this node's. It omits the peers that no prompt
// heartbeat has measured within [MaxLag].
func (c *Cluster) ClockOffsets() map[proto.Sender]time.Duration {
	return c.health.clockOffsets(c.now())
}

func (h *peerHealth) clockOffsets(now time.Time) map[proto.Sender]time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	offsets := map[proto.Sender]time.Duration{}
	for peer, link := range h.known {
		if now.Sub(link.measuredAt) < MaxLag && link.rtt < clock.Tolerance {
			offsets[peer] = link.offset
		}
	}
	return offsets
}

// Clock returns how far this node's wall clock is ahead of the cluster median, and the number of clocks compared. With
// two clocks it returns their difference; either one may be wrong.
func (c *Cluster) Clock() (ahead time.Duration, clocks int) { return c.health.clock() }

func (h *peerHealth) clock() (ahead time.Duration, clocks int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	offsets := []time.Duration{0} // this node's own clock
	for _, link := range h.known {
		if link.replaced.IsZero() && link.rtt > 0 && link.rtt < time.Second {
			offsets = append(offsets, -link.offset)
		}
	}
	if len(offsets) < 3 {
		return offsets[len(offsets)-1], len(offsets)
	}
	slices.Sort(offsets)
	low, high := offsets[(len(offsets)-1)/2], offsets[len(offsets)/2]
	if low.Abs() < high.Abs() {
		return low, len(offsets)
	}
	return high, len(offsets)
}

// measured returns the total time spent out of sync and the distribution of peer latencies.
func (h *peerHealth) measured() (bypassed time.Duration, propagation metrics.Distribution) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bypassed, h.propagation.Read()
}
