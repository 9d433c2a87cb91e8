package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/proto"
)

const (
	// redialEvery is the shortest interval between two dials of a peer. There is no backoff, because memberlist soon
	// removes a peer that stays unreachable.
	redialEvery = 100 * time.Millisecond
	// redialWithin is the timeout of the first dial after a connection has broken.
	redialWithin = 300 * time.Millisecond
)

// connections maintains this node's bus connection to each peer. The peers' connections to this node are served by
// Cluster.readFrames.
//
// If a peer's process dies, its kernel closes the connection immediately. A dead or partitioned host goes unnoticed
// here and is detected by missing heartbeats; see link.silent.
type connections struct {
	guard *guard
	dial  dialFunc
	stats *counters
	ended func(proto.Sender) // called when a peer's process has exited; must not block

	ctx    context.Context // canceled when the cluster closes
	cancel context.CancelFunc
	tasks  task.Group

	received atomic.Uint64 // frames from all peers

	mu    sync.Mutex // guards peers, and the fields of its values
	peers map[proto.Sender]*connection
}

// connection is the state of the successive connections to one peer.
type connection struct {
	address string
	stop    context.CancelFunc
	out     *outbound // the open connection, or else the next one
	opened  time.Time // zero unless out is open

	// The peer has accepted every connection since acceptedSince. receivedBefore is the value of connections.received
	// at that time. See Cluster.MembersUnableToConnect.
	acceptedSince  time.Time
	receivedBefore uint64
}

// track starts maintaining a connection to a new peer. It never blocks.
func (c *connections) track(p *peer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peers[p.sender] != nil {
		return
	}
	ctx, cancel := context.WithCancel(c.ctx)
	state := &connection{address: p.node.Address(), stop: cancel, out: newOutbound(ctx)}
	c.peers[p.sender] = state
	c.tasks.Go(func() { c.keep(ctx, p, state) })
}

// leave closes the connection to a former member.
func (c *connections) leave(peer proto.Sender) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.peers[peer]; state != nil {
		state.stop()
		delete(c.peers, peer)
	}
}

// keep dials p, and again whenever the connection breaks, until ctx is done. A failed redial means that the peer's
// process has exited. The frames that a connection has not delivered are lost with it.
func (c *connections) keep(ctx context.Context, p *peer, state *connection) {
	for broken := false; ctx.Err() == nil; {
		next := time.Now().Add(redialEvery)
		timeout := streamTimeout
		if broken {
			timeout = redialWithin
		}
		conn, err := openBus(ctx, c.dial, c.guard, p.address(), p.sender.Incarnation, timeout)
		c.noteDial(state, err)
		if err == nil {
			state.out.run(conn)
		} else if ctx.Err() == nil && (broken || errors.Is(err, errEnded)) {
			c.ended(p.sender)
		}
		broken = err == nil

		c.mu.Lock()
		state.out.abort()
		state.out = newOutbound(ctx)
		state.opened = time.Time{}
		c.mu.Unlock()
		_ = clock.Sleep(ctx, time.Until(next))
	}
}

func (c *connections) noteDial(state *connection, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		state.acceptedSince = time.Time{}
		return
	}
	state.opened = time.Now()
	if received := c.received.Load(); state.acceptedSince.IsZero() || received != state.receivedBefore {
		state.acceptedSince = state.opened
		state.receivedBefore = received
	}
}

// reconnect replaces the connection to an unresponsive peer unless it is new, and reports whether it did. TCP backs off
// exponentially, so the old one could stay stalled long after the network has recovered.
func (c *connections) reconnect(peer proto.Sender) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.peers[peer]
	if state == nil || state.opened.IsZero() || time.Since(state.opened) < streamTimeout {
		return false
	}
	state.out.abort()
	return true
}

// to returns the connection to a peer, or nil if it is not a member.
func (c *connections) to(peer proto.Sender) *outbound {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.peers[peer]; state != nil {
		return state.out
	}
	return nil
}

// send sends a message to peers without waiting for them. It encrypts the message once.
func (c *connections) send(message []byte, peers ...*peer) {
	frame := c.guard.seal(kindMessage, message)
	for _, p := range peers {
		if out := c.to(p.sender); out == nil || !out.send(frame) {
			c.stats.add(&c.stats.SendErrors, 1)
		}
	}
}

// sendWhenIdle waits until nothing is queued for the peer, and then sends a message. broken is closed if the connection
// that carried the message breaks.
func (c *connections) sendWhenIdle(ctx context.Context, message []byte, to *peer) (broken <-chan struct{}, err error) {
	out := c.to(to.sender)
	if out == nil {
		return nil, ErrUnreachable
	}
	return out.ctx.Done(), out.sendWhenIdle(ctx, c.guard.seal(kindMessage, message))
}

// sendPacket sends one of memberlist's packets, and reports whether there is an open connection to its address.
func (c *connections) sendPacket(packet []byte, address string) bool {
	var out *outbound
	c.mu.Lock()
	for _, state := range c.peers {
		if state.address == address && !state.opened.IsZero() {
			out = state.out
		}
	}
	c.mu.Unlock()
	return out != nil && out.send(c.guard.seal(kindPacket, packet))
}

// MembersUnableToConnect returns the names of the members that cannot connect to [Cluster.Address]: they have accepted
// this node's connections for three seconds, but have sent nothing. It returns nil if any member can connect, because
// this node's address is then not at fault.
func (c *Cluster) MembersUnableToConnect() (names []string) {
	c.conns.mu.Lock()
	defer c.conns.mu.Unlock()
	for peer, state := range c.conns.peers {
		accepts := !state.acceptedSince.IsZero() && time.Since(state.acceptedSince) >= MaxLag
		if accepts && state.receivedBefore == c.conns.received.Load() {
			names = append(names, peer.Node)
		}
	}
	return sortedSet(names)
}
