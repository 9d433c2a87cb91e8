package cluster

import (
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// A node probes up to probedPeers peers every probeEvery, in turn.
	probeEvery  = time.Second
	probedPeers = 4
	// probePadding makes a probe about as large as memberlist's largest packet.
	probePadding = 1300
	// maxLostProbes is the number of probes in a row that may be lost by chance.
	maxLostProbes = 5
)

// UDPBlocked returns the names of the members that reach this node over TCP, but whose full-size datagrams do not
// arrive. No guarantee depends on datagrams.
func (c *Cluster) UDPBlocked() (names []string) {
	blocked := func(_ proto.Sender, l *link) bool { return l.lostProbes > maxLostProbes && l.silent.IsZero() }
	for _, peer := range c.health.peersWhere(blocked) {
		names = append(names, peer.Node)
	}
	return sortedSet(names)
}

// sendProbes sends each [proto.Probe] over both TCP and UDP, until the cluster closes. The TCP copy lets the peer count
// the datagrams that it should have received.
func (c *Cluster) sendProbes() {
	notice := proto.EncodeMessage(proto.Probe{Sender: c.self})
	datagram := proto.EncodeMessage(proto.Probe{Sender: c.self, Padding: make([]byte, probePadding)})
	for turn := 0; ; turn += probedPeers {
		select {
		case <-c.stopWorkers:
			return
		case <-time.After(clock.UntilTick(probeEvery)):
		}
		peers := c.members.live()
		for i := range min(len(peers), probedPeers) {
			to := peers[(turn+i)%len(peers)]
			c.conns.send(notice, to)
			c.sendDatagram(datagram, to)
		}
	}
}

func (h *peerHealth) onProbe(m proto.Probe) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch link := h.known[m.Sender]; {
	case link == nil:
	case len(m.Padding) > 0:
		link.lostProbes = 0
	default:
		link.lostProbes++
	}
}
