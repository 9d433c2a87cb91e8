package netsim

import (
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	// dialAgain is the pause before a lost request to open a stream is sent again. Each pause is twice as long as the one
	// before, as on Linux.
	dialAgain = time.Second
	// giveUp is how long the network tries to open a stream, or to deliver a segment of a stream.
	giveUp = time.Minute
)

// opening is an attempt to open a stream.
type opening struct {
	network *Network
	there   *link // from the node that dials to the other node; back is the opposite direction
	back    *link
	done    chan struct{} // closed when the attempt has succeeded or failed
	over    bool
	conn    *end
	err     error
}

func (n *Network) dial(t *Transport, to netip.AddrPort, timeout time.Duration) (*end, error) {
	n.mu.Lock()
	switch {
	case n.closed:
		n.mu.Unlock()
		return nil, ErrClosed
	case t.shut:
		n.mu.Unlock()
		return nil, net.ErrClosed
	}
	n.counts.StreamsDialled++
	peer := n.node(to)
	o := &opening{network: n, there: n.link(t.node, peer), back: n.link(peer, t.node), done: make(chan struct{})}
	if !t.crashed {
		o.try(time.Now(), dialAgain)
	}
	n.mu.Unlock()

	if timeout == 0 {
		timeout = giveUp
	}
	expired := time.NewTimer(timeout)
	defer expired.Stop()
	select {
	case <-o.done:
	case <-expired.C:
		n.mu.Lock()
		o.finish(nil, os.ErrDeadlineExceeded)
		n.mu.Unlock()
	case <-n.stop:
		n.mu.Lock()
		o.finish(nil, ErrClosed)
		n.mu.Unlock()
	}
	// Return the first result. It may be a success that came at the same moment as the time-out.
	return o.conn, o.err
}

// finish sets the result, unless it was set before. The caller must hold the network's lock, here and in all functions
// below.
func (o *opening) finish(conn *end, err error) {
	if o.over {
		return
	}
	o.over, o.conn, o.err = true, conn, err
	close(o.done)
}

// try sends the request to open the stream. It sends the request again after a pause, and doubles the pause each time.
func (o *opening) try(now time.Time, pause time.Duration) {
	o.pass(o.there, now, o.asked)
	if pause < giveUp {
		o.network.at(now.Add(pause), o.there.tie, func(now time.Time) {
			if !o.over {
				o.try(now, 2*pause)
			}
		})
	}
}

// pass sends one step of the handshake over the link, and calls arrived when this message arrives. If the message is lost,
// pass does not send it again.
func (o *opening) pass(l *link, now time.Time, arrived func(now time.Time)) {
	n := o.network
	lost, delay := l.drawSegment(n.conditions)
	if lost || !n.passable(l) {
		return
	}
	n.at(now.Add(delay), l.tie, func(now time.Time) {
		if !o.over && n.passable(l) {
			arrived(now)
		}
	})
}

// asked runs when the request arrives at the other node.
func (o *opening) asked(now time.Time) {
	if o.there.to.transport == nil {
		o.pass(o.back, now, func(time.Time) {
			o.finish(nil, os.NewSyscallError("connect", syscall.ECONNREFUSED))
		})
		return
	}
	o.pass(o.back, now, o.answered)
}

// answered runs when the answer arrives at the node that dialled. The stream is then open for this node. The other node
// accepts the stream when the first segment arrives there.
func (o *opening) answered(now time.Time) {
	from, to := o.there.from, o.there.to
	from.lastPort++
	local := &net.TCPAddr{IP: from.addr.Addr().AsSlice(), Port: 49152 + int(from.lastPort)%16384}
	here := &end{network: o.network, node: from, link: o.there, local: local, remote: to.tcp}
	there := &end{network: o.network, node: to, link: o.back, local: to.tcp, remote: local}
	here.peer, there.peer = there, here
	from.ends[here] = struct{}{}
	to.ends[there] = struct{}{}
	here.transmit(segment{kind: opened}, now)
	o.finish(here, nil)
}
