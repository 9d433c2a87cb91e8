package cluster

import (
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// overdueAfter is how long a batch may go unacknowledged before its connection counts as stalled. A healthy peer
	// acknowledges with its next heartbeat, so within heartbeatEvery.
	overdueAfter = 1200 * time.Millisecond
	// stallCheckEvery is the interval of the check, and of the datagrams to a peer behind a stalled connection.
	stallCheckEvery = 100 * time.Millisecond
)

// watchLinks looks for peers that the direct connection does not reach, until the cluster closes. It relays the
// notifications for such a peer through the other members.
//
// It also sends the number of an overdue batch as a datagram. Under heavy packet loss, TCP backs off for seconds. The
// peer then finds a gap and raises its staleness barrier, well before [MaxLag].
func (c *Cluster) watchLinks() {
	var sent [overdueAfter / stallCheckEvery]uint64 // the last batch number at each recent check
	quiet := false                                  // no batch is recent or unacknowledged
	for i := 0; c.awaitLinkCheck(quiet); i = (i + 1) % len(sent) {
		overdue := sent[i]
		sent[i] = c.seq.Load()
		quiet = sent[i] == overdue
		for _, peer := range c.members.live() {
			stalled := c.health.lacks(peer.sender, overdue)
			if stalled {
				quiet = false
				// The heartbeat has no To, so the peer only checks Last for a gap, and does not conclude that the
				// connection works.
				c.sendDatagram(proto.EncodeMessage(proto.Heartbeat{Sender: c.self, Last: overdue}), peer)
			}
			if stalled || c.relay.broken(peer.sender) {
				c.relay.sendUnacknowledged(peer.sender)
			}
		}
		c.relay.release(overdue)
	}
}

// awaitLinkCheck waits until watchLinks has to check again. It returns false if the cluster closes.
func (c *Cluster) awaitLinkCheck(quiet bool) bool {
	pause := stallCheckEvery
	var sent <-chan struct{}
	if quiet {
		pause = clock.UntilTick(quietCheckEvery)
		sent = c.broadcaster.sent
	}
	select {
	case <-c.stopWorkers:
		return false
	case <-sent:
	case <-time.After(pause):
	}
	return true
}

// sendDatagram sends a message over UDP only. An error is like the loss of the datagram.
func (c *Cluster) sendDatagram(message []byte, to *peer) {
	_, _ = c.transport.Transport.WriteTo(c.guard.sealPacket(message), to.node.Address())
}

// lacks reports whether a peer that is in contact has yet to acknowledge a batch.
func (h *peerHealth) lacks(peer proto.Sender, batch uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	link := h.known[peer]
	return link != nil && !link.knownUntil.IsZero() && link.silent.IsZero() && link.acked < batch
}
