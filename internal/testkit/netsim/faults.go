package netsim

import (
	"net/netip"
	"syscall"
)

// Filter reports whether to lose a packet. In addition, the network loses packets at random, as its [Conditions] say.
// Several goroutines may call a Filter at once. A Filter must not keep or change the packet.
type Filter func(from, to netip.AddrPort, packet []byte) (lose bool)

// Lose sets the filter. The network loses every packet for which the filter returns true. Nil removes the filter.
func (n *Network) Lose(filter Filter) {
	if filter == nil {
		n.filter.Store(nil)
		return
	}
	n.filter.Store(&filter)
}

// SetConditions changes the conditions of all links. Packets that are already on their way keep their delay.
func (n *Network) SetConditions(c Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conditions = c
}

// Cut blocks all packets and streams from one node to another, until Heal. The other direction still works.
func (n *Network) Cut(from, to netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(n.node(from), n.node(to)).cut = true
}

// Partition blocks all traffic between nodes of different groups, until Heal or the next Partition. The nodes that are in no
// group form one more group. Links that were cut stay cut.
func (n *Network) Partition(groups ...[]netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mergeGroups()
	n.partitioned = true
	for i, group := range groups {
		for _, addr := range group {
			n.node(addr).group = i + 1
		}
	}
}

// Heal ends the partition and all cuts. It does not change the conditions, the filter, and the frozen and crashed nodes.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mergeGroups()
	for _, l := range n.links {
		l.cut = false
	}
}

func (n *Network) mergeGroups() {
	n.partitioned = false
	for _, at := range n.nodes {
		at.group = 0
	}
}

// Freeze blocks all traffic from and to a node until Thaw, as if the node's cable were pulled. The node's goroutines still
// run. Streams stay open: they continue after a short freeze, and reach their deadlines in a long one.
func (n *Network) Freeze(addr netip.AddrPort) { n.setFrozen(addr, true) }

// Thaw ends the freeze of a node.
func (n *Network) Thaw(addr netip.AddrPort) { n.setFrozen(addr, false) }

func (n *Network) setFrozen(addr netip.AddrPort, frozen bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.node(addr).frozen = frozen
}

// Crash stops the traffic of a node at once, as if the process were killed with SIGKILL. Its streams are reset, its packets
// are lost, and dials to it are refused. The node's goroutines still run, so close the node to end them. To restart the
// node, create a new transport with the same address.
//
// To simulate a machine that vanishes, call Freeze before Crash. Then the other nodes do not receive the resets.
func (n *Network) Crash(addr netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := n.node(addr)
	if at.transport == nil {
		return
	}
	at.transport.crashed = true
	at.transport = nil
	for e := range at.ends {
		e.abort(syscall.ECONNRESET)
	}
}
