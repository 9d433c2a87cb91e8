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
	self    proto.Origin
	records bool // true if the caller passes the node records in the store to Cluster.Present

	// checked is closed after the first search for node records, or at once if there are none. Until then, it is not known
	// whether there are other nodes.
	checked chan struct{}

	trust atomic.Pointer[trust] // nil if copies must be checked

	mu    sync.Mutex             // guards all below
	known map[proto.Origin]*link // the live peers, and the peers that memberlist has removed but depart has not handled yet
	// incomplete has the links that wait for missing batches. It is usually empty. So the work for each packet does not grow
	// with the number of peers.
	incomplete map[proto.Origin]*link
	// unheard has the nodes that send nothing to this node but may still write to the store. These are vanished members,
	// and nodes that have a live record in the store but are not members.
	unheard map[proto.Origin]unheard
	looked  time.Time // when the last search for node records began
	outage  outage
	waiters []*waiter

	accounted   time.Time         // when account last updated bypassed
	bypassed    time.Duration     // the total time during which copies could not be trusted
	propagation metrics.Histogram // of the time that packets take to a peer
}

type unheard struct {
	since      time.Time // when the member vanished, or when the search that found the record began
	knownUntil time.Time // of the link to a vanished member; zero if there was none
}

// trust holds the lowest knownUntil of all links, including the links to failed members. With node records, it is also
// limited by the time up to which the set of nodes is known; see outage. alone is set only without node records.
type trust struct {
	knownUntil time.Time
	alone      bool
}

func (t *trust) holds(now time.Time) bool {
	return t != nil && (t.alone || clock.Elapsed(t.knownUntil, now) < MaxLag)
}

func newPeerHealth(self proto.Origin, records bool, now time.Time) *peerHealth {
	h := &peerHealth{
		self: self, records: records, accounted: now, checked: make(chan struct{}),
		known: map[proto.Origin]*link{}, incomplete: map[proto.Origin]*link{}, unheard: map[proto.Origin]unheard{},
	}
	if !records {
		close(h.checked)
	}
	h.refresh()
	return h
}

// trusted reports whether copies may be used now without checking the store.
func (h *peerHealth) trusted(now time.Time) bool { return h.trust.Load().holds(now) }

// restsOn reports whether a link with this knownUntil may be the one that limits the trust. If it is not, a change of the
// link does not change the trust, and the caller need not call refresh.
func (h *peerHealth) restsOn(knownUntil time.Time) bool {
	t := h.trust.Load()
	return t == nil || t.knownUntil.Equal(knownUntil)
}

// refresh calculates the trust again. The caller holds the lock.
func (h *peerHealth) refresh() {
	if h.records && h.looked.IsZero() {
		h.trust.Store(nil)
		return
	}
	limits := make([]time.Time, 0, len(h.known)+len(h.unheard))
	for origin, link := range h.known {
		if link.replaced.IsZero() && !h.joinedInOutage(origin, link) {
			limits = append(limits, link.knownUntil)
		}
	}
	for _, node := range h.unheard {
		limits = append(limits, node.knownUntil)
	}
	if h.records {
		limits = append(limits, h.nodesKnownUntil())
	}
	if len(limits) == 0 {
		h.trust.Store(&trust{alone: true})
		return
	}
	lowest := slices.MinFunc(limits, time.Time.Compare)
	if lowest.IsZero() {
		h.trust.Store(nil)
		return
	}
	h.trust.Store(&trust{knownUntil: h.extendByQuorum(lowest)})
}

// follow updates the links after a change in members. Copies are not trusted until each new peer has answered a heartbeat.
// If a peer is no longer alive, its link stays and still limits the trust until depart has run.
func (h *peerHealth) follow(live map[proto.Origin]*peer, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin, link := range h.known {
		gone := live[origin] == nil
		if link.lost && !gone {
			// This boot is a member again. Its next heartbeat must count as its first, so that succeed marks the other
			// boots of this node name as replaced.
			link.heard = 0
		}
		link.lost = gone
	}
	for origin := range live {
		if h.known[origin] == nil {
			h.known[origin] = &link{since: now}
			if origin.Node == h.self.Node {
				h.known[origin].replaced = now // this node is the later boot
			}
		}
		delete(h.unheard, origin)
	}
	h.refresh()
}

// depart removes the link of a lost peer. It reports ok as false if the peer is a member again. It reports vanished as true
// if the peer did not leave and no later boot has replaced it. Such a peer may still write to the store from the other side
// of a network split.
func (h *peerHealth) depart(peer proto.Origin, left bool, now time.Time) (vanished, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	if link == nil || !link.lost {
		return false, false
	}
	delete(h.known, peer)
	delete(h.incomplete, peer)
	vanished = !left && link.replaced.IsZero()
	if vanished && h.records {
		h.unheard[peer] = unheard{now, link.knownUntil}
	}
	if !vanished {
		h.stopWaitingFor(peer)
	}
	if left {
		delete(h.outage.registered, peer)
	}
	h.reviveName(peer.Node)
	h.refresh()
	return vanished, true
}

// reviveName runs after a boot of a node has gone. If all remaining boots of this node name are marked as replaced, it
// removes these marks, because the boot that replaced them has gone. The caller holds the lock.
func (h *peerHealth) reviveName(name string) {
	if name == h.self.Node {
		return // this node itself is the later boot
	}
	var over []*link
	for origin, link := range h.known {
		switch {
		case origin.Node != name:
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
func (h *peerHealth) lost() (peers []proto.Origin) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin, link := range h.known {
		if link.lost {
			peers = append(peers, origin)
		}
	}
	return peers
}

// ended reports whether a later boot has replaced a peer; see link.replaced.
func (h *peerHealth) ended(peer proto.Origin) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.replaced.IsZero()
}

// namesakes returns the live peers that have this node's name.
func (h *peerHealth) namesakes() (peers []proto.Origin) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin, link := range h.known {
		if origin.Node == h.self.Node && link.replaced.IsZero() {
			peers = append(peers, origin)
		}
	}
	return peers
}

// unheardNames returns the names of the nodes in unheard.
func (h *peerHealth) unheardNames() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin := range h.unheard {
		names = append(names, origin.Node)
	}
	return names
}

// answer processes a heartbeat. It reports whether this is the first heartbeat of the peer, or the first one that shows that
// a replaced or silent peer is still alive.
func (h *peerHealth) answer(m proto.Heartbeat, at time.Time) (first bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[m.Origin]
	if link == nil {
		return false // the sender is not a member yet, or is no longer one
	}
	if first = link.heard == 0; first {
		h.succeed(m.Origin, at)
	}
	if link.revived(m) {
		link.replaced, first = time.Time{}, true
	}
	if link.speaksAgain(m) {
		link.silent, first = time.Time{}, true
	}
	measured := link.answer(m, at)
	if confirms := h.noteStore(link, m, at); first || confirms {
		h.refresh()
	}
	if len(link.incomplete) > 0 {
		h.incomplete[m.Origin] = link
	}
	if measured {
		h.propagation.Observe(link.rtt / 2)
	}
	for _, w := range h.waiters {
		if m.Applied >= w.seq {
			w.confirmed(m.Origin)
		}
	}
	return first
}

// succeed handles the first heartbeat of a peer. It marks the other boots of the same node name as replaced. If such a boot
// is still alive, its next answer removes the mark. The caller holds the lock.
func (h *peerHealth) succeed(peer proto.Origin, at time.Time) {
	for other, link := range h.known {
		if other.Node == peer.Node && other != peer {
			link.replaced = at
			h.stopWaitingFor(other)
		}
	}
}

// progress updates the links after batches have arrived or a fence was raised. contiguous returns the highest number up to
// which no batch of a peer is missing. Batches that a fence covers do not count as missing.
func (h *peerHealth) progress(contiguous func(proto.Origin) uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	stale := false
	for origin, link := range h.incomplete {
		before := link.knownUntil
		link.progress(contiguous(origin))
		if len(link.incomplete) == 0 {
			delete(h.incomplete, origin)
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
	alive []proto.Origin
	left  []proto.Origin // the nodes in alive that have announced their departure
}

// lapsed reports whether the record of an unheard node has expired. The caller must then raise the fence before it calls
// present, because the dead node may have published news that has not arrived here.
func (h *peerHealth) lapsed(r records) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin, node := range h.unheard {
		if r.at.After(node.since) && !slices.Contains(r.alive, origin) {
			return true
		}
	}
	return false
}

// present updates unheard with the nodes that have a live record in the store. It skips the nodes for which ignore returns
// true, because their records are out of date.
func (h *peerHealth) present(r records, ignore func(proto.Origin) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for origin, node := range h.unheard {
		if r.at.After(node.since) && !slices.Contains(r.alive, origin) {
			delete(h.unheard, origin)
		}
	}
	for _, origin := range r.alive {
		if _, listed := h.unheard[origin]; h.known[origin] == nil && !listed && !ignore(origin) {
			h.unheard[origin] = unheard{since: r.at}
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
	to        *peer
	heartbeat proto.Heartbeat
	heardAt   time.Time // when the heartbeat that Echo identifies arrived
	stream    bool
}

// draft begins a heartbeat to a peer. It fills in the echo of the peer's last heartbeat. Call draft before taking the news
// out of the queue. Then the batch number in the heartbeat includes all news that was published before the echo was read.
func (h *peerHealth) draft(to *peer, path proto.ReplyPath) outgoing {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := outgoing{to: to, heartbeat: proto.Heartbeat{To: to.origin.Boot, Reply: path}, stream: path == proto.ReplyStream}
	if link := h.known[to.origin]; link != nil {
		out.heartbeat.Echo, out.heardAt = link.heard, link.heardAt
	}
	return out
}

// complete fills in the send time of a heartbeat. Call it directly before sending. It reports false if the peer has gone.
func (h *peerHealth) complete(out *outgoing, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[out.to.origin]
	if link == nil {
		return false
	}
	out.heartbeat.Sent, out.heartbeat.StoreDownFor = link.send(now), h.storeDownFor(now)
	if out.heartbeat.Echo != 0 {
		out.heartbeat.Held = now.Sub(out.heardAt)
	}
	if out.heartbeat.Reply != proto.NoReply {
		link.asked = now
		if link.owes.IsZero() {
			link.owes = now
		}
	}
	return true
}

// wants reports whether to ask a peer for a heartbeat now, and by which path. NoReply means: do not ask. silent is true if the
// peer has to count as vanished from now on.
func (h *peerHealth) wants(peer proto.Origin, now time.Time) (path proto.ReplyPath, silent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if link := h.known[peer]; link != nil && link.replaced.IsZero() {
		return link.wants(now), link.fallsSilent(now)
	}
	return proto.NoReply, false
}

// silence notes that a peer does not answer any more. It reports false if this is known, or if the peer is not a member.
func (h *peerHealth) silence(peer proto.Origin, now time.Time) bool {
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
func (h *peerHealth) isSilent(peer proto.Origin) bool {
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
	if elapsed := now.Sub(h.accounted); elapsed > 0 && !h.trusted(now) {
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
func (h *peerHealth) staleness(now time.Time) (bound time.Duration, trusted bool) {
	t := h.trust.Load()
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
