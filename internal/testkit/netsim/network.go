package netsim

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// Options configure a [Network].
type Options struct {
	// Seed determines the fate of every packet. Log it on failure so that the run can be reproduced.
	Seed uint64
	// Conditions apply to every link. The default is no loss and no delay.
	Conditions Conditions
	// Backlog is the size of each node's receive queue, in packets. Overflow is dropped. Default 4096.
	Backlog int
}

const (
	defaultBacklog = 4096
	// streamBacklog is the size of each node's accept queue. Further streams are reset.
	streamBacklog = 256
	// maxInFlight caps the packets in flight to one node. Further packets are lost.
	maxInFlight = 1 << 16
)

// Network is a set of nodes and the links between them. It is safe for concurrent use.
type Network struct {
	seed    uint64
	backlog int

	filter  atomic.Pointer[Filter]
	wake    chan struct{} // signals that the earliest appointment has changed
	stop    chan struct{} // closed by Close
	running sync.WaitGroup

	// mu guards the fields below and all nodes, links and streams. It must not be held while blocking.
	mu          sync.Mutex
	closed      bool
	conditions  Conditions
	nodes       map[netip.AddrPort]*node
	links       map[pair]*link
	partitioned bool
	due         agenda
	made        uint64 // number of appointments scheduled so far
	counts      Counts
}

// node is the state of one address. It persists across restarts.
type node struct {
	addr      netip.AddrPort
	udp       net.Addr
	tcp       net.Addr
	transport *Transport // nil if no transport listens
	frozen    bool
	group     int // partition group; 0 if unlisted
	inFlight  int // packets in flight to this node
	ends      map[*end]struct{}
	lastPort  uint16 // last ephemeral port assigned
}

// Addr returns the address of the nth node, for n from 1 to about 16 million.
func Addr(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), 7946)
}

// New returns an empty network. The caller must call Close.
func New(opts Options) *Network {
	n := &Network{
		seed:       opts.Seed,
		backlog:    cmp.Or(opts.Backlog, defaultBacklog),
		conditions: opts.Conditions,
		wake:       make(chan struct{}, 1),
		stop:       make(chan struct{}),
		nodes:      map[netip.AddrPort]*node{},
		links:      map[pair]*link{},
	}
	n.running.Go(n.run)
	return n
}

// Close resets all streams, drops all packets and waits for the event loop to exit. Close all nodes first.
func (n *Network) Close() {
	n.mu.Lock()
	if n.closed {
		n.mu.Unlock()
		return
	}
	n.closed = true
	close(n.stop)
	for _, node := range n.nodes {
		for e := range node.ends {
			e.fail(net.ErrClosed)
		}
	}
	n.due = nil
	n.mu.Unlock()
	n.running.Wait()
}

// Transport returns a new transport for the node at addr. To restart a node, shut down its old transport or call Crash,
// then create a new one with the same address.
func (n *Network) Transport(addr netip.AddrPort) (*Transport, error) {
	if !addr.IsValid() || addr.Port() == 0 {
		return nil, fmt.Errorf("%w: %s; use one such as Addr(1)", ErrInvalid, addr)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, ErrClosed
	}
	at := n.node(addr)
	if at.transport != nil {
		return nil, fmt.Errorf("%w: %s; shut its transport down first", ErrInUse, addr)
	}
	t := &Transport{
		network: n,
		node:    at,
		packets: make(chan *memberlist.Packet, n.backlog),
		streams: make(chan net.Conn, streamBacklog),
	}
	at.transport = t
	return t, nil
}

func (n *Network) node(addr netip.AddrPort) *node {
	at, ok := n.nodes[addr]
	if !ok {
		at = &node{
			addr: addr,
			udp:  net.UDPAddrFromAddrPort(addr),
			tcp:  net.TCPAddrFromAddrPort(addr),
			ends: map[*end]struct{}{},
		}
		n.nodes[addr] = at
	}
	return at
}

// send sends a packet. filtered is true if the filter chose to drop it.
func (n *Network) send(t *Transport, to netip.AddrPort, p []byte, filtered bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.closed:
		return ErrClosed
	case t.shut:
		return net.ErrClosed
	case t.crashed:
		return nil
	}
	l := n.link(t.node, n.node(to))
	fate := l.draw(n.conditions)
	n.counts.PacketsSent++
	n.counts.PacketBytesSent += uint64(len(p))
	if filtered || fate.lost || !n.passable(l) {
		n.counts.PacketsLost++
		return nil
	}
	now := time.Now()
	for _, delay := range fate.delays[:fate.times] {
		if l.to.inFlight >= maxInFlight {
			n.counts.PacketsLost++
			continue
		}
		l.to.inFlight++
		copied := bytes.Clone(p)
		n.at(now.Add(delay), l.tie, func(now time.Time) { n.arrive(l, copied, now) })
	}
	if fate.times > 1 {
		n.counts.PacketsDuplicated++
	}
	return nil
}

// arrive delivers a packet to its destination's transport.
func (n *Network) arrive(l *link, p []byte, now time.Time) {
	l.to.inFlight--
	t := l.to.transport
	if t == nil || !n.passable(l) {
		n.counts.PacketsLost++
		return
	}
	select {
	case t.packets <- &memberlist.Packet{Buf: p, From: l.from.udp, Timestamp: now}:
		n.counts.PacketsReceived++
		n.counts.PacketBytesReceived += uint64(len(p))
	default:
		n.counts.PacketsDropped++
	}
}
