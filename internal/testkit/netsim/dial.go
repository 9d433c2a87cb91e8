package netsim

import (
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	// dialAgain is the initial SYN retransmission timeout. It doubles on each retry, as on Linux.
	dialAgain = time.Second
	// giveUp is how long a dial or a segment is retried.
	giveUp = time.Minute
)

// opening is a dial in progress.
type opening struct {
	network *Network
	there   *link // from dialer to listener; back is the reverse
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
	// The first result wins, and may be a success that coincided with the timeout.
	return o.conn, o.err
}

// finish sets the result unless it is already set. The caller must hold the network's lock, here and in all functions
// below.
func (o *opening) finish(conn *end, err error) {
	if o.over {
		return
	}
	o.over, o.conn, o.err = true, conn, err
	close(o.done)
}

// try sends the SYN, and retransmits it with exponential backoff.
func (o *opening) try(now time.Time, pause time.Duration) {
	o.pass(o.there, now, o.onSYN)
	if pause < giveUp {
		o.network.at(now.Add(pause), o.there.tie, func(now time.Time) {
			if !o.over {
				o.try(now, 2*pause)
			}
		})
	}
}

// pass sends one handshake message over the link and calls arrived on delivery. It does not retransmit.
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

// onSYN handles the SYN at the listening node.
func (o *opening) onSYN(now time.Time) {
	if o.there.to.transport == nil {
		o.pass(o.back, now, func(time.Time) {
			o.finish(nil, os.NewSyscallError("connect", syscall.ECONNREFUSED))
		})
		return
	}
	o.pass(o.back, now, o.onSYNACK)
}

// onSYNACK handles the SYN-ACK, which opens the stream for the dialer. The listener accepts it when the first segment
// arrives.
func (o *opening) onSYNACK(now time.Time) {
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
