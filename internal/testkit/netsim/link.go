package netsim

import (
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"time"
)

// Conditions describe one direction of a link. Probabilities are between 0 and 1.
type Conditions struct {
	// Loss is the probability that a packet or stream segment is lost. Segments are retransmitted after 200 ms or
	// when a later one arrives, and SYNs after one second.
	Loss float64
	// Duplicate is the probability that a packet arrives twice. Each copy has its own delay.
	Duplicate float64
	// Delay is the minimum one-way latency.
	Delay time.Duration
	// Jitter is the maximum random latency added to Delay. It can reorder packets, but not the segments of a stream.
	Jitter time.Duration
	// BlockPackets drops all packets but lets streams through, like a TCP-only firewall.
	BlockPackets bool
}

// pair identifies one direction of a link.
type pair struct{ from, to netip.AddrPort }

// link is one direction of the connection between two nodes.
type link struct {
	from, to *node
	cut      bool
	tie      uint64 // tiebreaker for simultaneous events

	// Packets and streams use separate generators, so that stream traffic does not affect which packets are lost.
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

// passable reports whether the link is currently up.
func (n *Network) passable(l *link) bool {
	return !l.cut && !l.from.frozen && !l.to.frozen && (!n.partitioned || l.from.group == l.to.group)
}

// fate is the outcome drawn for one packet.
type fate struct {
	lost   bool
	times  int // number of deliveries; 2 if duplicated
	delays [2]time.Duration
}

// draw decides a packet's fate. It always consumes four random values, so that changing the conditions does not shift
// the sequence for later packets.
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

// drawSegment decides whether a segment is lost, and its delay.
func (l *link) drawSegment(c Conditions) (lost bool, delay time.Duration) {
	return unit(&l.streams) < c.Loss, c.delay(&l.streams)
}

func (c Conditions) delay(source *rand.PCG) time.Duration {
	return max(c.Delay, 0) + time.Duration(unit(source)*float64(max(c.Jitter, 0)))
}

// unit returns a random number in [0, 1).
func unit(source *rand.PCG) float64 { return float64(source.Uint64()>>11) / (1 << 53) }
