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

// Member is one node of the cluster, as this node sees it.
type Member struct {
	Name    string
	Address string // IP:port at which the member receives messages from other nodes
	Meta    proto.NodeMeta
	Self    bool
	Alive   bool // false if the member has vanished; this node still tries to reach it
}

// StateName returns the member's state as operators see it: the name of its NodeState, or "vanished".
func (m Member) StateName() string {
	if !m.Alive {
		return "vanished"
	}
	return m.Meta.State.String()
}

const (
	// forgetAfter is how long this node looks for a vanished member.
	forgetAfter = 24 * time.Hour
	// forgetApplicationAfter is the same for an application node without a live record in the store. Its replacement
	// has another name, so it would stay listed. If it was only partitioned, its record leads the others back to it.
	forgetApplicationAfter = 10 * time.Second
	// maxFailed is how many vanished members are remembered.
	maxFailed = 64
)

// peer is one boot of a node. Its fields are never changed, so goroutines can read them without a lock.
type peer struct {
	node   *memberlist.Node
	sender proto.Sender
	meta   proto.NodeMeta
}

// newPeer copies the node, because memberlist changes the nodes that it hands out.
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

// laterThan compares two live boots of the same node name by their start times. The later one does not become ready.
func (p *peer) laterThan(other *peer) bool {
	return cmp.Or(cmp.Compare(p.meta.Started, other.meta.Started), cmp.Compare(p.sender.Incarnation, other.sender.Incarnation)) > 0
}

// members knows which nodes are alive and which have vanished. memberlist treats each boot of a node as a separate member,
// so two boots of one node can be alive at once. Usually the earlier boot is dead, and memberlist has not noticed it yet.
//
// So a lookup by node name returns the boot that joined last. If the earlier boot still answers heartbeats, the lookup
// returns the earlier boot again.
type members struct {
	self   proto.Sender
	now    func() time.Time
	health *peerHealth // gets every change of the live peers

	peers atomic.Pointer[peers] // the live peers without this node; each change stores a new value

	mu      sync.Mutex // guards all below
	alive   map[proto.Sender]*peer
	current map[string]proto.Sender // by node name: the boot that a lookup by name returns
	failed  map[string]failed       // by name
	// forgotten has the silent peers that an operator has forgotten before memberlist has removed them.
	forgotten map[proto.Sender]bool
	recorded  []netip.AddrPort // the addresses of nodes that have a live record in the store, but are not members

	// search has a token if there is a new address to look for.
	search chan struct{}
}

// peers are the live peers, as a list, by boot and by name.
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
		current: map[string]proto.Sender{}, failed: map[string]failed{}, forgotten: map[proto.Sender]bool{},
		search: make(chan struct{}, 1),
	}
	m.peers.Store(&peers{})
	return m
}

// live returns the peers to send to. The slice is shared, so the caller must not change it.
func (m *members) live() []*peer { return m.peers.Load().all }

// named returns the live peer with this node name, or nil. If two boots of the node are alive, see the comment at members.
func (m *members) named(name string) *peer { return m.peers.Load().named[name] }

// find returns the live peer with this origin, or nil.
func (m *members) find(sender proto.Sender) *peer { return m.peers.Load().incarnations[sender] }

// put adds a live node, or updates its meta.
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

// claimName lets lookups by the name of a node find this boot of the node. The receiver calls claimName when a heartbeat has shown
// that the boot is alive.
func (m *members) claimName(sender proto.Sender) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.forgotten, sender)
	if m.alive[sender] != nil {
		m.current[sender.Node] = sender
		m.republish()
	}
}

// silence is called after a peer has fallen silent. Lookups by its name no longer find it.
func (m *members) silence() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.republish()
	m.hurry()
}

// record notes the addresses of nodes that have a live record in the store, but are not members.
func (m *members) record(addrs []netip.AddrPort) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(addrs, func(a netip.AddrPort) bool { return !slices.Contains(m.recorded, a) }) {
		m.hurry()
	}
	m.recorded = addrs
}

// hurry makes the joiner look for the lost members at once.
func (m *members) hurry() {
	select {
	case m.search <- struct{}{}:
	default:
	}
}

// remove handles the end of a boot. If no other boot of the node is alive, the node counts as vanished.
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
	if _, lives := m.current[sender.Node]; !lives && !m.forgotten[sender] {
		m.failed[sender.Node] = failed{p, m.now()}
	}
	delete(m.forgotten, sender)
	m.prune()
	m.republish()
}

// forget stops the search for a member that left on purpose.
func (m *members) forget(sender proto.Sender) {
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
			m.forgotten[id] = true
		}
	}
}

// forgetFailed stops the search for a vanished member. missed reports whether a vanished member had this name.
func (m *members) forgetFailed(name string) (missed bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if sender, known := m.current[name]; known {
		if !m.health.isSilent(sender) {
			return false, fmt.Errorf("%w: %s is alive; use klatch leave to end it", ErrAlive, name)
		}
		m.forgotten[sender] = true
		return true, nil
	}
	_, missed = m.failed[name]
	delete(m.failed, name)
	return missed, nil
}

// republish updates peers and health after a change. The caller holds the lock, so health receives the changes in the right
// order.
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
		limit := forgetAfter
		if v.peer.meta.Application && !slices.Contains(m.recorded, v.peer.address()) {
			limit = forgetApplicationAfter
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

// startedLater reports whether this node started later than another live boot of the same name.
func (m *members) startedLater(to proto.Sender) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	own, other := m.alive[m.self], m.alive[to]
	return own != nil && other != nil && own.laterThan(other)
}

// lost returns the addresses at which members may be that this node does not hear. A vanished member may have been started again at
// its address.
func (m *members) lost() []netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.prune()
	addrs := slices.Clone(m.recorded)
	for _, v := range m.failed {
		addrs = append(addrs, v.peer.address())
	}
	for sender, p := range m.alive {
		if m.health.isSilent(sender) && !m.forgotten[sender] {
			addrs = append(addrs, p.address())
		}
	}
	slices.SortFunc(addrs, netip.AddrPort.Compare)
	return slices.DeleteFunc(slices.Compact(addrs), m.hasLocked)
}

// isSelf reports whether this node announces the address as its own.
func (m *members) isSelf(addr netip.AddrPort) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.alive[m.self]
	return own != nil && own.address() == addr
}

// has reports whether a live member, or this node, has the address. Silent peers do not count.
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
			sender = m.self // also if current has another boot with this node's name
		}
		if p := m.alive[sender]; p != nil && !m.forgotten[sender] {
			members = append(members, m.member(p, !m.health.isSilent(sender)))
		}
	}
	for _, v := range m.failed {
		members = append(members, m.member(v.peer, false))
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return members
}

func (m *members) member(p *peer, alive bool) Member {
	return Member{
		Name: p.sender.Node, Address: p.address().String(), Meta: p.meta, Self: p.sender == m.self, Alive: alive,
	}
}
