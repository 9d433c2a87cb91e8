package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/proto"
)

// Member is this node's view of a cluster member.
type Member struct {
	Name    string
	Address string // advertised IP:port; empty for a failed member that this node has never met
	Meta    proto.NodeMeta
	Self    bool
	Alive   bool // false if the member has failed; this node keeps trying to rejoin it
	// FailedFor is the time since memberlist removed a failed member. It is 0 in the first seconds of a failure.
	FailedFor time.Duration

	Incarnation uint64 // see [proto.Sender]
	// Unregistered is set if the member and this node are known not to be registered in the same store.
	Unregistered bool
}

// Serves reports whether the member is alive and ready, and not known to use another store.
func (m Member) Serves() bool { return m.Alive && m.Meta.State == proto.Ready && !m.Unregistered }

// DialAddress returns the host:port at which to reach a listener of the member. If listen has a wildcard address, as in
// "[::]:7070", the member's gossip IP address replaces it. Anything else is returned unchanged.
func (m Member) DialAddress(listen string) string {
	address, _ := netip.ParseAddrPort(listen)
	if gossip, err := netip.ParseAddrPort(m.Address); err == nil && address.Addr().IsUnspecified() {
		return netip.AddrPortFrom(gossip.Addr(), address.Port()).String()
	}
	return listen
}

// StateName returns the state for the API and metrics: the name of the member's NodeState, or "failed".
func (m Member) StateName() string {
	if !m.Alive {
		return "failed"
	}
	return m.Meta.State.String()
}

const (
	// rejoinTimeout is how long this node keeps trying to rejoin a failed member.
	rejoinTimeout = 24 * time.Hour
	// applicationRejoinTimeout replaces rejoinTimeout for a node that runs inside an application, once its record in
	// the store has expired. Such a node restarts under a new name, so the old name would be listed as failed for a
	// day. If the node was only partitioned, it registers again, and its peers find its address in the store.
	applicationRejoinTimeout = 10 * time.Second
	// maxFailed caps the number of failed members remembered.
	maxFailed = 64
)

// peer is one incarnation of a node. It is immutable, so it can be read without a lock.
type peer struct {
	node   *memberlist.Node
	sender proto.Sender
	meta   proto.NodeMeta
}

// newPeer copies node, because memberlist mutates the nodes it hands out
// (https://github.com/hashicorp/memberlist/issues/306).
func newPeer(node *memberlist.Node) (*peer, bool) {
	sender, ok := parseMemberName(node.Name)
	if !ok {
		return nil, false
	}
	known := *node
	// If this release cannot decode the metadata, the peer is still a member, with empty metadata.
	meta, _ := proto.DecodeNodeMeta(node.Meta)
	return &peer{node: &known, sender: sender, meta: meta}, true
}

func (p *peer) address() netip.AddrPort {
	addr, _ := netip.AddrFromSlice(p.node.Addr)
	return netip.AddrPortFrom(addr.Unmap(), p.node.Port)
}

// laterThan orders two live incarnations with the same name by start time. The later one does not become ready.
func (p *peer) laterThan(other *peer) bool {
	return cmp.Or(
		cmp.Compare(p.meta.Started, other.meta.Started),
		cmp.Compare(p.sender.Incarnation, other.sender.Incarnation),
	) > 0
}

// members tracks live and failed nodes. memberlist treats each incarnation as a separate member, so two incarnations of
// a node can be alive at once, usually because it has yet to notice that the older one is dead.
//
// A lookup by name therefore returns the incarnation that joined last, but reverts to the older one if that still
// responds to heartbeats.
type members struct {
	self   proto.Sender
	now    func() time.Time
	health *peerHealth // notified of every change to the live peers

	peers atomic.Pointer[peers] // live peers, excluding this node; copy-on-write

	mu      sync.Mutex // guards the fields below
	alive   map[proto.Sender]*peer
	current map[string]proto.Sender // the incarnation that each node name resolves to
	failed  map[string]failed       // by name
	absent  map[string]absentee     // by name; see Cluster.SetAbsent
	// removed holds silent peers that an operator removed before memberlist did.
	removed  map[proto.Sender]bool
	recorded []netip.AddrPort // addresses of nodes that are registered in the store but are not members
	// attempts holds the outcome of the last attempt to join each recorded address.
	attempts map[netip.AddrPort]error

	// search wakes keepJoining when there is a new address to join.
	search chan struct{}
}

// peers is a snapshot of the live peers, indexed by incarnation and by name.
type peers struct {
	all          []*peer
	incarnations map[proto.Sender]*peer
	named        map[string]*peer
}

type failed struct {
	peer *peer
	at   time.Time
}

func newMembers(self proto.Sender, health *peerHealth, now func() time.Time) *members {
	m := &members{
		self: self, now: now, health: health, alive: map[proto.Sender]*peer{},
		current: map[string]proto.Sender{}, failed: map[string]failed{}, removed: map[proto.Sender]bool{},
		attempts: map[netip.AddrPort]error{}, search: make(chan struct{}, 1),
	}
	m.peers.Store(&peers{})
	return m
}

// live returns the live peers. The caller must not modify the slice.
func (m *members) live() []*peer { return m.peers.Load().all }

// named returns the live peer with the given name, or nil. See members for how duplicate names are resolved.
func (m *members) named(name string) *peer { return m.peers.Load().named[name] }

// find returns the live peer for sender, or nil.
func (m *members) find(sender proto.Sender) *peer { return m.peers.Load().incarnations[sender] }

// put adds a live node or updates its metadata.
func (m *members) put(p *peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.alive[p.sender] == nil {
		m.current[p.sender.Node] = p.sender
	}
	m.alive[p.sender] = p
	delete(m.failed, p.sender.Node)
	m.republish()
}

// claimName makes the node's name resolve to this incarnation. The receiver calls it when a heartbeat proves the
// incarnation alive.
func (m *members) claimName(sender proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.removed, sender)
	if m.alive[sender] != nil {
		m.current[sender.Node] = sender
		m.republish()
	}
}

// silence is called when a peer falls silent, to remove it from lookups by name.
func (m *members) silence() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.republish()
	signal(m.search)
}

// record sets the addresses of nodes that are registered in the store but are not members.
func (m *members) record(addrs []netip.AddrPort) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(addrs, func(a netip.AddrPort) bool { return !slices.Contains(m.recorded, a) }) {
		signal(m.search)
	}
	m.recorded = addrs
	maps.DeleteFunc(m.attempts, func(a netip.AddrPort, _ error) bool { return !slices.Contains(addrs, a) })
}

// noteAttempt records the outcome of an attempt to join addr.
func (m *members) noteAttempt(addr netip.AddrPort, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.recorded, addr) {
		m.attempts[addr] = err
	}
}

// remove removes an incarnation. If it was the node's last, the node is marked as failed.
func (m *members) remove(sender proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p, ok := m.alive[sender]
	if !ok {
		return
	}
	delete(m.alive, sender)
	if m.current[sender.Node] == sender {
		delete(m.current, sender.Node)
		for other := range m.alive {
			if other.Node == sender.Node {
				m.current[sender.Node] = other
			}
		}
	}
	if _, lives := m.current[sender.Node]; !lives && !m.removed[sender] {
		m.failed[sender.Node] = failed{p, m.now()}
	}
	delete(m.removed, sender)
	m.prune()
	m.republish()
}

// stopRejoining stops rejoin attempts for a member that left gracefully.
func (m *members) stopRejoining(sender proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if v, ok := m.failed[sender.Node]; ok && v.peer.sender == sender {
		delete(m.failed, sender.Node)
	}
}

// dropPredecessors handles the graceful leave of a node that had restarted after a crash. memberlist may remove the
// crashed process later, which would then be listed as failed although the node has left.
func (m *members) dropPredecessors(leaving proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.alive[leaving]
	for id, p := range m.alive {
		if last != nil && id.Node == leaving.Node && last.laterThan(p) && m.health.isSilent(id) {
			m.removed[id] = true
		}
	}
}

// removeFailed stops rejoin attempts for the named failed member. missed reports whether there was one.
func (m *members) removeFailed(name string) (missed bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if sender, known := m.current[name]; known {
		if !m.health.isSilent(sender) {
			return false, fmt.Errorf("%w: %s is alive; use klatch drain to shut it down", ErrAlive, name)
		}
		m.removed[sender] = true
		return true, nil
	}
	_, missed = m.failed[name]
	_, absent := m.absent[name]
	delete(m.failed, name)
	return missed || absent, nil
}

// republish propagates a change to peers and health. The caller holds the lock, so health sees changes in order.
func (m *members) republish() {
	incarnations := maps.Clone(m.alive)
	delete(incarnations, m.self)
	named := make(map[string]*peer, len(m.current))
	for name, sender := range m.current {
		if name != m.self.Node && !m.health.isSilent(sender) {
			named[name] = m.alive[sender]
		}
	}
	m.peers.Store(&peers{all: slices.Collect(maps.Values(incarnations)), incarnations: incarnations, named: named})
	m.health.track(incarnations, m.now())
}

func (m *members) prune() {
	var oldest string
	for name, v := range m.failed {
		limit := rejoinTimeout
		if v.peer.meta.Application && !slices.Contains(m.recorded, v.peer.address()) {
			limit = applicationRejoinTimeout
		}
		if m.now().Sub(v.at) > limit {
			delete(m.failed, name)
		} else if oldest == "" || v.at.Before(m.failed[oldest].at) {
			oldest = name
		}
	}
	if len(m.failed) > maxFailed {
		delete(m.failed, oldest)
	}
}

// startedLater reports whether this node started after another live incarnation with the same name.
func (m *members) startedLater(to proto.Sender) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	own, other := m.alive[m.self], m.alive[to]
	return own != nil && other != nil && own.laterThan(other)
}

// lost returns the addresses to rejoin: those of unreachable registered nodes, and those of failed members, which may
// have restarted there.
func (m *members) lost() []netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.prune()
	addrs := slices.Clone(m.recorded)
	for _, v := range m.failed {
		addrs = append(addrs, v.peer.address())
	}
	for sender, p := range m.alive {
		if m.health.isSilent(sender) && !m.removed[sender] {
			addrs = append(addrs, p.address())
		}
	}
	slices.SortFunc(addrs, netip.AddrPort.Compare)
	return slices.DeleteFunc(slices.Compact(addrs), m.hasLocked)
}

// has reports whether addr belongs to this node or to a live member that is not silent.
func (m *members) has(addr netip.AddrPort) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hasLocked(addr)
}

func (m *members) hasLocked(addr netip.AddrPort) bool {
	for sender, p := range m.alive {
		if p.address() == addr && !m.health.isSilent(sender) {
			return true
		}
	}
	return false
}

// list returns all members, sorted by name.
func (m *members) list() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.prune()
	members := make([]Member, 0, len(m.current)+len(m.failed))
	for name, sender := range m.current {
		if name == m.self.Node {
			sender = m.self // even if another incarnation has claimed the name
		}
		if p := m.alive[sender]; p != nil && !m.removed[sender] {
			members = append(members, m.member(p, !m.health.isSilent(sender)))
		}
	}
	for _, v := range m.failed {
		member := m.member(v.peer, false)
		member.FailedFor = m.now().Sub(v.at)
		members = append(members, member)
	}
	members = m.appendAbsent(members)
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return members
}

func (m *members) member(p *peer, alive bool) Member {
	return Member{
		Name: p.sender.Node, Address: p.address().String(), Meta: p.meta, Self: p.sender == m.self, Alive: alive,
		Incarnation: p.sender.Incarnation,
	}
}

// sortedSet sorts names and removes duplicates, in place.
func sortedSet(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
