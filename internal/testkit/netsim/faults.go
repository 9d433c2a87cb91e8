package netsim

import (
	"net/netip"
	"syscall"
)

// Filter reports whether to drop a packet, in addition to the random loss set by [Conditions]. It may be called
// concurrently, and must not retain or modify the packet.
type Filter func(from, to netip.AddrPort, packet []byte) (lose bool)

// Lose installs a filter that selects packets to drop. A nil filter removes it.
func (n *Network) Lose(filter Filter) {
	if filter == nil {
		n.filter.Store(nil)
		return
	}
	n.filter.Store(&filter)
}

// SetConditions changes the conditions of all links. Packets in flight keep their delay.
func (n *Network) SetConditions(c Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conditions = c
}

// Cut blocks all traffic from one node to another until Heal. The reverse direction is unaffected.
func (n *Network) Cut(from, to netip.AddrPort) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(n.node(from), n.node(to)).cut = true
}

// Partition blocks all traffic between groups until Heal or the next Partition. Unlisted nodes form one more group. Cut
// links stay cut.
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

// Heal undoes the partition and all cuts. Conditions, the filter, and frozen or crashed nodes are unaffected.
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

// Freeze blocks all traffic to and from a node until Thaw, as if its cable were unplugged. Its goroutines keep running.
// Streams stay open, so they survive a short freeze and time out in a long one.
func (n *Network) Freeze(addr netip.AddrPort) { n.setFrozen(addr, true) }

// Thaw undoes Freeze.
func (n *Network) Thaw(addr netip.AddrPort) { n.setFrozen(addr, false) }

func (n *Network) setFrozen(addr netip.AddrPort, frozen bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.node(addr).frozen = frozen
}

// Crash simulates SIGKILL: the node's streams are reset, its packets are lost, and dials to it are refused. Its
// goroutines keep running until it is closed. To restart it, create a new transport with the same address.
//
// To simulate a host failure, call Freeze first, so that peers do not receive the resets.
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
