package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/platform"
	"klatch/internal/sys/task"
	"klatch/proto"
)

// A lifeline is a TCP connection that a node keeps to each peer. At its begin, the peer says whether it can reach the node at the
// address that the node announces. Then nothing is sent. If the process of the peer dies,
// its operating system closes the connection at once. If the machine dies or is cut off, the connection shows nothing. Then the
// heartbeats stop, see link.silent.
type livenessConns struct {
	// open opens a lifeline. It is nil if the transport has none.
	open func(ctx context.Context, to netip.AddrPort, incarnation uint64) (net.Conn, error)
	// ended is called if the process of a peer has ended. It must not block.
	ended func(proto.Sender)

	tasks task.Group

	mu      sync.Mutex // guards all below
	stop    map[proto.Sender]context.CancelFunc
	reached map[proto.Sender]bool // whether a peer reaches this node; only peers that have said so
}

const (
	// reopenWithin is how long a peer may take to accept a new lifeline after the old one has broken.
	reopenWithin = 300 * time.Millisecond
	// reopenAfter is the pause after a lifeline could not be opened. It doubles each time, up to maxReopenAfter.
	reopenAfter    = 50 * time.Millisecond
	maxReopenAfter = 15 * time.Second
	// livesWithin is how long Lives waits for an answer.
	livesWithin = 500 * time.Millisecond
	// reachAgain is the pause after a node could not be reached at the address that it announces. The second failure counts, because
	// the first may only mean that a machine is busy.
	reachAgain = time.Second
	// maxHeld limits the lifelines that other nodes may open to this node.
	maxHeld = 1024
)

// errEnded means that the process which had an address has ended.
var errEnded = errors.New("its process has ended")

// track begins to keep a lifeline to a new peer. It never blocks.
func (l *livenessConns) track(p *peer) {
	if l.open == nil || p.node.DMax < livenessProtocol {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stop[p.sender] != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	l.stop[p.sender] = cancel
	l.tasks.Go(func() { l.keep(ctx, p) })
}

// leave closes the lifeline to a peer that is no longer a member.
func (l *livenessConns) leave(peer proto.Sender) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if stop := l.stop[peer]; stop != nil {
		stop()
		delete(l.stop, peer)
	}
}

func (l *livenessConns) close() {
	l.mu.Lock()
	for _, stop := range l.stop {
		stop()
	}
	l.mu.Unlock()
	l.tasks.Close()
}

// keep holds a lifeline to a peer until ctx ends. It opens a new one each time that the lifeline breaks. If this fails, the
// process of the peer has ended.
func (l *livenessConns) keep(ctx context.Context, p *peer) {
	pause := reopenAfter
	for broken, reported := false, false; ctx.Err() == nil; {
		within := streamTimeout
		if broken {
			within = reopenWithin
		}
		opening, cancel := context.WithTimeout(ctx, within)
		conn, err := l.open(opening, p.address(), p.sender.Incarnation)
		cancel()
		if err == nil {
			began := time.Now()
			l.listen(ctx, conn, p.sender)
			broken, reported = true, false
			if time.Since(began) > time.Second {
				pause = reopenAfter
				continue
			}
		} else if (broken || errors.Is(err, errEnded)) && !reported && ctx.Err() == nil {
			// Say it only once. If the peer answers heartbeats nevertheless, a firewall refuses its connections.
			l.ended(p.sender)
			broken, reported = false, true
		}
		_ = clock.Sleep(ctx, pause)
		pause = min(2*pause, maxReopenAfter)
	}
}

// listen notes what a peer says on its lifeline. It returns when the peer has closed the connection, or when ctx ends. It closes the
// connection.
func (l *livenessConns) listen(ctx context.Context, conn net.Conn, peer proto.Sender) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	_ = conn.SetDeadline(time.Time{})
	for status := make([]byte, 1); ; {
		_, err := conn.Read(status)
		l.mu.Lock()
		if err != nil {
			delete(l.reached, peer)
		} else {
			l.reached[peer] = status[0] == livenessReached
		}
		l.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// unreached returns the names of the peers that cannot reach this node. It returns none if at least one peer can.
func (l *livenessConns) unreached() (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for peer, reached := range l.reached {
		if reached {
			return nil
		}
		names = append(names, peer.Node)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Unreached returns the names of the members that cannot connect to this node at [Cluster.Address]. It returns none if at least one
// member can. Then the other members have a problem, and not this node.
func (c *Cluster) Unreached() []string { return c.livenessConns.unreached() }

// greeting is the message that begins a lifeline.
type greeting struct {
	to      uint64 // the boot to which the lifeline goes
	from    uint64 // the boot that opens it
	address string // at which other nodes reach from; empty: they need not try
}

func (g greeting) encode() []byte {
	return append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{kindLiveness}, g.to), g.from), g.address...)
}

// decodeGreeting reports false if the message does not begin a lifeline.
func decodeGreeting(message []byte) (g greeting, ok bool) {
	if len(message) < 17 || message[0] != kindLiveness {
		return g, false
	}
	return greeting{binary.BigEndian.Uint64(message[1:]), binary.BigEndian.Uint64(message[9:]), string(message[17:])}, true
}

// What a node says on a lifeline.
const (
	livenessHeld      = 1 // the lifeline stays open
	livenessOther     = 2 // another start of the node, or another node, has this address now
	livenessReached   = 3 // the address in the greeting leads back to the node that has opened the lifeline
	livenessUnreached = 4 // it does not
)

// Lives reports whether a node answers at address (IP:port) and has not restarted since boot. Pass the label and the keys of the cluster.
func Lives(ctx context.Context, label string, keys [][]byte, address string, incarnation uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, livesWithin)
	defer cancel()
	addr, err := netip.ParseAddrPort(address)
	if err != nil || addr.Port() == 0 {
		return false
	}
	ring, err := newKeyring(keys)
	if err != nil {
		return false
	}
	conn, err := openLiveness(ctx, newGuard(cmp.Or(label, defaultLabel), ring), addr, greeting{to: incarnation})
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// dialLiveness opens a lifeline from this node.
func (t *netTransport) dialLiveness(ctx context.Context, to netip.AddrPort, incarnation uint64) (net.Conn, error) {
	return openLiveness(ctx, t.guard(), to, greeting{incarnation, t.incarnation, t.socket.Address()})
}

// openLiveness opens a lifeline to a boot of a node. It returns errEnded if this boot has ended.
func openLiveness(ctx context.Context, guard *guard, to netip.AddrPort, hello greeting) (net.Conn, error) {
	message, err := guard.seal(hello.encode())
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{KeepAlive: -1} // heartbeats show whether the machine is alive
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if errors.Is(err, platform.ErrConnRefused) {
		return nil, fmt.Errorf("%w: %w", errEnded, err)
	}
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	reply := make([]byte, 1)
	if err = conn.SetDeadline(deadline); err == nil {
		if _, err = conn.Write(message); err == nil {
			_, err = conn.Read(reply)
		}
	}
	if err == nil && reply[0] == livenessOther {
		err = errEnded
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// hold answers the message that begins a lifeline, and then keeps the connection until the other node or Shutdown closes it. It
// reports false if there are too many lifelines.
func (t *netTransport) hold(conn net.Conn, hello greeting) bool {
	if t.livenessConns.Add(1) > maxHeld {
		t.livenessConns.Add(-1)
		return false
	}
	started := t.held.Go(func() {
		defer t.livenessConns.Add(-1)
		defer conn.Close()
		defer context.AfterFunc(t.ctx, func() { conn.Close() })()
		if hello.to != t.incarnation {
			_, _ = conn.Write([]byte{livenessOther})
			return
		}
		if _, err := conn.Write([]byte{livenessHeld}); err != nil || conn.SetDeadline(time.Time{}) != nil || !t.reachBack(conn, hello) {
			return
		}
		_, _ = conn.Read(make([]byte, 1)) // returns when the other node closes the lifeline
	})
	if !started {
		t.livenessConns.Add(-1)
	}
	return started
}

// reachBack tries to reach the node that has opened a lifeline, and tells it the outcome. It repeats this until it reaches the node. It
// reports false if the lifeline is closed.
func (t *netTransport) reachBack(conn net.Conn, hello greeting) bool {
	addr, err := netip.ParseAddrPort(hello.address)
	if err != nil {
		return true
	}
	for failed := 0; ; failed++ {
		ctx, cancel := context.WithTimeout(t.ctx, streamTimeout)
		back, err := openLiveness(ctx, t.guard(), addr, greeting{to: hello.from})
		cancel()
		outcome := byte(livenessUnreached)
		if err == nil {
			back.Close()
			outcome = livenessReached
		}
		if outcome == livenessReached || failed > 0 {
			if _, err := conn.Write([]byte{outcome}); err != nil || outcome == livenessReached {
				return err == nil
			}
		}
		if clock.Sleep(t.ctx, min(time.Duration(1+failed)*reachAgain, maxReopenAfter)) != nil {
			return false
		}
	}
}
