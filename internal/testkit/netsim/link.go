package netsim

import (
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"time"
)

// Conditions describe one direction of a link. Probabilities are between 0 and 1.
type Conditions struct {
	// Loss is the probability that a packet is lost. Segments of a stream are lost with the same probability, but they are
	// sent again after 200 ms. Requests to open a stream are sent again after one second.
	Loss float64
	// Duplicate is the probability that a packet arrives twice. Each copy has its own delay.
	Duplicate float64
	// Delay is the shortest time that a packet or a segment takes to arrive.
	Delay time.Duration
	// Jitter is the longest random time that is added to Delay. Because of it, packets may overtake each other. Segments of
	// a stream stay in order.
	Jitter time.Duration
	// BlockPackets loses all packets. Streams still work, as behind a firewall that allows only TCP.
	BlockPackets bool
}

// pair identifies one direction of a link.
type pair struct{ from, to netip.AddrPort }

// link is one direction of the connection between two nodes.
type link struct {
	from, to *node
	cut      bool
	tie      uint64 // decides the order of events that are due at the same time

	// Packets and streams have separate generators. So the number of streams does not change which packets are lost.
	packets, streams rand.PCG
}

func (n *Network) link(from, to *node) *link {
	key := pair{from.addr, to.addr}
	l, ok := n.links[key]
	if !ok {
		h := fnv.New64a()
		h.Write([]byte(from.addr.String() + ">" + to.addr.String()))
		name := h.Sum64()
		l = &link{from: from, to: to}
		l.packets.Seed(n.seed, name)
		l.streams.Seed(n.seed, ^name)
		l.tie = l.packets.Uint64()
		n.links[key] = l
	}
	return l
}

// passable reports whether traffic can pass the link now.
func (n *Network) passable(l *link) bool {
	return !l.cut && !l.from.frozen && !l.to.frozen && (!n.partitioned || l.from.group == l.to.group)
}

// fate says what happens to one packet.
type fate struct {
	lost   bool
	times  int // how many copies arrive; 2 if the packet is duplicated
	delays [2]time.Duration
}

// draw decides the fate of a packet. It always draws four random values. So a change of the conditions does not change the
// values for later packets.
func (l *link) draw(c Conditions) fate {
	f := fate{times: 1, lost: unit(&l.packets) < c.Loss || c.BlockPackets}
	if unit(&l.packets) < c.Duplicate {
		f.times = 2
	}
	for i := range f.delays {
		f.delays[i] = c.delay(&l.packets)
	}
	return f
}

// drawSegment decides whether a segment is lost, and how long it takes.
func (l *link) drawSegment(c Conditions) (lost bool, delay time.Duration) {
	return unit(&l.streams) < c.Loss, c.delay(&l.streams)
}

func (c Conditions) delay(source *rand.PCG) time.Duration {
	return max(c.Delay, 0) + time.Duration(unit(source)*float64(max(c.Jitter, 0)))
}

// unit returns a random number in [0, 1).
func unit(source *rand.PCG) float64 { return float64(source.Uint64()>>11) / (1 << 53) }
