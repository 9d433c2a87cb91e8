package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/telemetry/metrics"
	"klatch/proto"
)

// peerHealth decides whether copies in memory may be used without checking the store. They may be used while this node has
// all news that its peers published more than MaxLag ago. For each live peer, a link records up to which time this node has
// all news of the peer. The type members decides which peers are alive, and calls follow after each change.
type peerHealth struct {
	self    proto.Sender
	records bool // true if the caller passes the node records in the store to Cluster.Present

	// checked is closed after the first search for node records, or at once if there are none. Until then, it is not known
	// whether there are other nodes.
	checked chan struct{}

	syncState atomic.Pointer[syncState] // nil if copies must be checked

	mu    sync.Mutex             // guards all below
	known map[proto.Sender]*link // the live peers, and the peers that memberlist has removed but depart has not handled yet
	// incomplete has the links that wait for missing batches. It is usually empty. So the work for each packet does not grow
	// with the number of peers.
	incomplete map[proto.Sender]*link
	// unreachable has the nodes that send nothing to this node but may still write to the store. These are vanished members,
	// and nodes that have a live record in the store but are not members.
	unreachable map[proto.Sender]unreachable
	looked      time.Time // when the last search for node records began
	outage      outage
	waiters     []*waiter

	accounted   time.Time         // when account last updated bypassed
	bypassed    time.Duration     // the total time during which copies could not be trusted
	propagation metrics.Histogram // of the time that packets take to a peer
}

type unreachable struct {
	since      time.Time // when the member vanished, or when the search that found the record began
	knownUntil time.Time // of the link to a vanished member; zero if there was none
}

// syncState holds the lowest knownUntil of all links, including the links to failed members. With node records, it is also
// limited by the time up to which the set of nodes is known; see outage. alone is set only without node records.
type syncState struct {
	knownUntil time.Time
	alone      bool
}

func (t *syncState) holds(now time.Time) bool {
	return t != nil && (t.alone || clock.Elapsed(t.knownUntil, now) < MaxLag)
}

func newPeerHealth(self proto.Sender, records bool, now time.Time) *peerHealth {
	h := &peerHealth{
		self: self, records: records, accounted: now, checked: make(chan struct{}),
		known: map[proto.Sender]*link{}, incomplete: map[proto.Sender]*link{}, unreachable: map[proto.Sender]unreachable{},
	}
	if !records {
		close(h.checked)
	}
	h.refresh()
	return h
}

// inSync reports whether copies may be used now without checking the store.
func (h *peerHealth) inSync(now time.Time) bool { return h.syncState.Load().holds(now) }

// restsOn reports whether a link with this knownUntil may be the one that limits the trust. If it is not, a change of the
// link does not change the trust, and the caller need not call refresh.
func (h *peerHealth) restsOn(knownUntil time.Time) bool {
	t := h.syncState.Load()
	return t == nil || t.knownUntil.Equal(knownUntil)
}

// refresh calculates the trust again. The caller holds the lock.
func (h *peerHealth) refresh() {
	if h.records && h.looked.IsZero() {
		h.syncState.Store(nil)
		return
	}
	limits := make([]time.Time, 0, len(h.known)+len(h.unreachable))
	for sender, link := range h.known {
		if link.replaced.IsZero() && !h.joinedInOutage(sender, link) {
			limits = append(limits, link.knownUntil)
		}
	}
	for _, node := range h.unreachable {
		limits = append(limits, node.knownUntil)
	}
	if h.records {
		limits = append(limits, h.nodesKnownUntil())
	}
	if len(limits) == 0 {
		h.syncState.Store(&syncState{alone: true})
		return
	}
	lowest := slices.MinFunc(limits, time.Time.Compare)
	if lowest.IsZero() {
		h.syncState.Store(nil)
		return
	}
	h.syncState.Store(&syncState{knownUntil: h.extendByQuorum(lowest)})
}

// track updates the links after a change in members. Copies are not trusted until each new peer has answered a heartbeat.
// If a peer is no longer alive, its link stays and still limits the trust until depart has run.
func (h *peerHealth) track(live map[proto.Sender]*peer, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, link := range h.known {
		gone := live[sender] == nil
		if link.lost && !gone {
			// This boot is a member again. Its next heartbeat must count as its first, so that succeed marks the other
			// boots of this node name as replaced.
			link.lastSent = 0
		}
		link.lost = gone
	}
	for sender := range live {
		if h.known[sender] == nil {
			h.known[sender] = &link{since: now}
			if sender.Node == h.self.Node {
				h.known[sender].replaced = now // this node is the later boot
			}
		}
		delete(h.unreachable, sender)
	}
	h.refresh()
}

// depart removes the link of a lost peer. It reports ok as false if the peer is a member again. It reports vanished as true
// if the peer did not leave and no later boot has replaced it. Such a peer may still write to the store from the other side
// of a network split.
func (h *peerHealth) depart(peer proto.Sender, left bool, now time.Time) (failed, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil || !link.lost {
		return false, false
	}
	delete(h.known, peer)
	delete(h.incomplete, peer)
	failed = !left && link.replaced.IsZero()
	if failed && h.records {
		h.unreachable[peer] = unreachable{now, link.knownUntil}
	}
	if !failed {
		h.stopWaitingFor(peer)
	}
	if left {
		delete(h.outage.registered, peer)
	}
	h.reviveName(peer.Node)
	h.refresh()
	return failed, true
}

// reviveName runs after a boot of a node has gone. If all remaining boots of this node name are marked as replaced, it
// removes these marks, because the boot that replaced them has gone. The caller holds the lock.
func (h *peerHealth) reviveName(name string) {
	if name == h.self.Node {
		return // this node itself is the later boot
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

// lost returns the peers that memberlist has removed but depart has not handled yet.
func (h *peerHealth) lost() (peers []proto.Sender) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, link := range h.known {
		if link.lost {
			peers = append(peers, sender)
		}
	}
	return peers
}

// ended reports whether a later boot has replaced a peer; see link.replaced.
func (h *peerHealth) ended(peer proto.Sender) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.replaced.IsZero()
}

// namesakes returns the live peers that have this node's name.
func (h *peerHealth) namesakes() (peers []proto.Sender) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, link := range h.known {
		if sender.Node == h.self.Node && link.replaced.IsZero() {
			peers = append(peers, sender)
		}
	}
	return peers
}

// unreachableNames returns the names of the nodes in unheard.
func (h *peerHealth) unreachableNames() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender := range h.unreachable {
		names = append(names, sender.Node)
	}
	return names
}

// onHeartbeat processes a heartbeat. It reports whether this is the first heartbeat of the peer, or the first one that shows that
// a replaced or silent peer is still alive.
func (h *peerHealth) onHeartbeat(m proto.Heartbeat, at time.Time) (first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[m.Sender]
	if link == nil {
		return false // the sender is not a member yet, or is no longer one
	}
	if first = link.lastSent == 0; first {
		h.succeed(m.Sender, at)
	}
	if link.revived(m) {
		link.replaced, first = time.Time{}, true
	}
	if link.respondsAgain(m) {
		link.silent, first = time.Time{}, true
	}
	measured := link.onHeartbeat(m, at)
	if confirms := h.noteStore(link, m, at); first || confirms {
		h.refresh()
	}
	if len(link.incomplete) > 0 {
		h.incomplete[m.Sender] = link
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

// succeed handles the first heartbeat of a peer. It marks the other boots of the same node name as replaced. If such a boot
// is still alive, its next answer removes the mark. The caller holds the lock.
func (h *peerHealth) succeed(peer proto.Sender, at time.Time) {
	for other, link := range h.known {
		if other.Node == peer.Node && other != peer {
			link.replaced = at
			h.stopWaitingFor(other)
		}
	}
}

// progress updates the links after batches have arrived or a fence was raised. contiguous returns the highest number up to
// which no batch of a peer is missing. Batches that a fence covers do not count as missing.
func (h *peerHealth) progress(contiguous func(proto.Sender) uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	stale := false
	for sender, link := range h.incomplete {
		before := link.knownUntil
		link.progress(contiguous(sender))
		if len(link.incomplete) == 0 {
			delete(h.incomplete, sender)
		}
		stale = stale || !link.knownUntil.Equal(before) && h.restsOn(before)
	}
	if stale {
		h.refresh()
	}
}

// records has the nodes that have a live record in the store.
type records struct {
	at    time.Time // when the search began
	alive []proto.Sender
	left  []proto.Sender // the nodes in alive that have announced their departure
}

// lapsed reports whether the record of an unheard node has expired. The caller must then raise the fence before it calls
// present, because the dead node may have published news that has not arrived here.
func (h *peerHealth) lapsed(r records) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, node := range h.unreachable {
		if r.at.After(node.since) && !slices.Contains(r.alive, sender) {
			return true
		}
	}
	return false
}

// present updates unheard with the nodes that have a live record in the store. It skips the nodes for which ignore returns
// true, because their records are out of date.
func (h *peerHealth) present(r records, ignore func(proto.Sender) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sender, node := range h.unreachable {
		if r.at.After(node.since) && !slices.Contains(r.alive, sender) {
			delete(h.unreachable, sender)
		}
	}
	for _, sender := range r.alive {
		if _, listed := h.unreachable[sender]; h.known[sender] == nil && !listed && !ignore(sender) {
			h.unreachable[sender] = unreachable{since: r.at}
		}
	}
	if !h.hasChecked() {
		close(h.checked)
	}
	h.looked = r.at
	h.outage.register(r, h.self)
	h.refresh()
}

// outgoing is a heartbeat that is about to be sent.
type outgoing struct {
	to         *peer
	heartbeat  proto.Heartbeat
	receivedAt time.Time // when the heartbeat that Echo identifies arrived
	stream     bool
}

// draft begins a heartbeat to a peer. It fills in the echo of the peer's last heartbeat. Call draft before taking the news
// out of the queue. Then the batch number in the heartbeat includes all news that was published before the echo was read.
func (h *peerHealth) draft(to *peer, path proto.ReplyPath) outgoing {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := outgoing{
		to: to, heartbeat: proto.Heartbeat{To: to.sender.Incarnation, Reply: path},
		stream: path == proto.ReplyStream,
	}
	if link := h.known[to.sender]; link != nil {
		out.heartbeat.Echo, out.receivedAt = link.lastSent, link.receivedAt
	}
	return out
}

// complete fills in the send time of a heartbeat. Call it directly before sending. It reports false if the peer has gone.
func (h *peerHealth) complete(out *outgoing, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[out.to.sender]
	if link == nil {
		return false
	}
	out.heartbeat.Sent, out.heartbeat.StoreDownFor = link.send(now), h.storeDownFor(now)
	if out.heartbeat.Echo != 0 {
		out.heartbeat.Held = now.Sub(out.receivedAt)
	}
	if out.heartbeat.Reply != proto.NoReply {
		link.requested = now
		if link.owes.IsZero() {
			link.owes = now
		}
	}
	return true
}

// wants reports whether to ask a peer for a heartbeat now, and by which path. NoReply means: do not ask. silent is true if the
// peer has to count as vanished from now on.
func (h *peerHealth) wants(peer proto.Sender, now time.Time) (path proto.ReplyPath, silent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if link := h.known[peer]; link != nil && link.replaced.IsZero() {
		return link.wants(now), link.fallsSilent(now)
	}
	return proto.NoReply, false
}

// silence notes that a peer does not answer any more. It reports false if this is known, or if the peer is not a member.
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

// isSilent reports whether a peer does not answer any more.
func (h *peerHealth) isSilent(peer proto.Sender) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.silent.IsZero()
}

// account adds the time since its last call to bypassed if copies cannot be trusted now. Call it often: it does not know
// whether copies could be trusted between two calls.
func (h *peerHealth) account(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if elapsed := now.Sub(h.accounted); elapsed > 0 && !h.inSync(now) {
		h.bypassed += elapsed
	}
	h.accounted = now
}

// Clock returns how far this node's wall clock is ahead of the median clock of all nodes, and how many clocks it has compared. With
// two clocks, it returns the difference between them, and it is not clear which one is wrong.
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

// staleness returns the time since this node last had all news of every peer, and whether copies may be trusted.
func (h *peerHealth) staleness(now time.Time) (bound time.Duration, inSync bool) {
	t := h.syncState.Load()
	if t == nil || t.alone {
		return 0, t != nil
	}
	return clock.Elapsed(t.knownUntil, now), t.holds(now)
}

// measured returns the total time during which copies could not be trusted, and the delays of packets.
func (h *peerHealth) measured() (bypassed time.Duration, propagation metrics.Distribution) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bypassed, h.propagation.Read()
}
