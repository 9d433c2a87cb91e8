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
	// Seed decides the fate of every packet. Print the seed when a test fails, so that you can repeat the run.
	Seed uint64
	// Conditions apply to every link. Default: nothing is lost or delayed.
	Conditions Conditions
	// Backlog is how many packets may wait at a node, like the buffer of a socket. Further packets are dropped. Default
	// 4096.
	Backlog int
}

const (
	defaultBacklog = 4096
	// streamBacklog is how many streams may wait until a node accepts them. Further streams are reset.
	streamBacklog = 256
	// maxUnderWay limits the packets that are on their way to one node. Further packets are lost.
	maxUnderWay = 1 << 16
)

// Network is a set of nodes and the links between them. It is safe for concurrent use.
type Network struct {
	seed    uint64
	backlog int

	filter  atomic.Pointer[Filter]
	wake    chan struct{} // has one token if the earliest appointment has changed
	stop    chan struct{} // closed by Close
	running sync.WaitGroup

	// mu guards the fields below, and all nodes, links and streams. No goroutine may block while it holds mu.
	mu          sync.Mutex
	closed      bool
	conditions  Conditions
	nodes       map[netip.AddrPort]*node
	links       map[pair]*link
	partitioned bool
	due         agenda
	made        uint64 // how many appointments were added
	counts      Counts
}

// node is the state of one address. It stays the same when the node restarts with a new transport.
type node struct {
	addr      netip.AddrPort
	udp       net.Addr
	tcp       net.Addr
	transport *Transport // nil if no transport listens
	frozen    bool
	group     int // of a partition; 0 for nodes that are in no group
	underWay  int // packets on their way to this node
	ends      map[*end]struct{}
	lastPort  uint16 // the last local port of a stream from this node
}

// Addr returns the address of the n-th node. n is between 1 and about 16 million.
func Addr(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), 7946)
}

// New returns a network without nodes. Call Close at the end.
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

// Close resets all streams, drops all packets and waits until the network's goroutine has ended. Close all nodes first.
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

// Transport returns a new transport for the node at addr. To restart a node, call Shutdown on its old transport or call
// Crash. Then create a new transport with the same address.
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

// send sends a packet. filtered is true if the filter has decided to lose the packet.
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
		if l.to.underWay >= maxUnderWay {
			n.counts.PacketsLost++
			continue
		}
		l.to.underWay++
		copied := bytes.Clone(p)
		n.at(now.Add(delay), l.tie, func(now time.Time) { n.arrive(l, copied, now) })
	}
	if fate.times > 1 {
		n.counts.PacketsDuplicated++
	}
	return nil
}

// arrive delivers a packet that has arrived to the transport of its node.
func (n *Network) arrive(l *link, p []byte, now time.Time) {
	l.to.underWay--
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
