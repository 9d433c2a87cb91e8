package cluster

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/platform"
	"klatch/internal/task"
	"klatch/proto"
)

// livenessConns maintains a liveness connection to each peer: a TCP connection that stays idle once the peer has
// reported whether it can reach this node's advertised address. If the peer's process dies, its kernel closes the
// connection immediately. A dead or partitioned host goes unnoticed here and is detected by missing heartbeats; see
// link.silent.
type livenessConns struct {
	// open dials a liveness connection. It is nil if the transport does not support them.
	open func(ctx context.Context, to netip.AddrPort, incarnation uint64) (net.Conn, error)
	// ended is called when a peer's process has exited. It must not block.
	ended func(proto.Sender)

	tasks task.Group

	mu      sync.Mutex // guards the fields below
	stop    map[proto.Sender]context.CancelFunc
	reached map[proto.Sender]bool // whether each peer can reach this node, once it has reported
}

const (
	// reopenWithin is the timeout for redialing a broken liveness connection.
	reopenWithin = 300 * time.Millisecond
	// reopenAfter is the initial backoff after a failed dial. It doubles up to maxReopenAfter.
	reopenAfter    = 50 * time.Millisecond
	maxReopenAfter = 15 * time.Second
	// livesWithin is the timeout of Lives.
	livesWithin = 500 * time.Millisecond
	// reachAgain is the delay before retrying a node's advertised address. The first failure is not reported, since the
	// host may just be busy.
	reachAgain = time.Second
	// maxHeld caps the inbound liveness connections, and separately the inbound streams.
	maxHeld = 1024
)

// errEnded means that the process that was listening at an address has exited.
var errEnded = errors.New("its process has exited")

// track starts maintaining a liveness connection to a new peer. It never blocks.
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

// leave closes the liveness connection to a former member.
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

// keep maintains a liveness connection to p until ctx is done, redialing whenever it breaks. A failed redial means that
// the peer's process has exited.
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
			// Report only once. If the peer still responds to heartbeats, a firewall is rejecting the connections.
			l.ended(p.sender)
			broken, reported = false, true
		}
		_ = clock.Sleep(ctx, pause)
		pause = min(2*pause, maxReopenAfter)
	}
}

// listen records the peer's reachability reports until the peer closes the connection or ctx is done. It closes conn.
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

// Unreached returns the names of the members that cannot connect to [Cluster.Address]. It returns nil if any member
// can, since the fault then lies with the others.
func (c *Cluster) Unreached() (names []string) {
	l := c.livenessConns
	l.mu.Lock()
	defer l.mu.Unlock()
	for peer, reached := range l.reached {
		if reached {
			return nil
		}
		names = append(names, peer.Node)
	}
	return sortedSet(names)
}

// greeting is the first message on a liveness connection or a stream.
type greeting struct {
	kind byte   // kindLiveness or kindStream
	to   uint64 // target incarnation
	from uint64 // dialing incarnation
	// address is the dialer's advertised address. It is empty for a stream, and to skip the reachability check.
	address string
}

func (g greeting) encode() []byte {
	p := binary.BigEndian.AppendUint64([]byte{g.kind}, g.to)
	return append(binary.BigEndian.AppendUint64(p, g.from), g.address...)
}

// decodeGreeting returns false if message is not a greeting.
func decodeGreeting(message []byte) (g greeting, ok bool) {
	if len(message) < 17 || message[0] != kindLiveness && message[0] != kindStream {
		return g, false
	}
	to, from := binary.BigEndian.Uint64(message[1:]), binary.BigEndian.Uint64(message[9:])
	return greeting{message[0], to, from, string(message[17:])}, true
}

// Status bytes sent on a liveness connection.
const (
	livenessHeld      = 1 // connection accepted
	livenessOther     = 2 // a different incarnation or node now has this address
	livenessReached   = 3 // the dialer is reachable at the address in its greeting
	livenessUnreached = 4 // the dialer is not reachable there
)

// Lives reports whether the given incarnation is still running at address (IP:port). label and keys are those of its
// cluster.
func Lives(ctx context.Context, label string, keys [][]byte, address string, incarnation uint64) bool {
	addr, err := netip.ParseAddrPort(address)
	if err != nil || addr.Port() == 0 {
		return false
	}
	ring, err := newKeyring(keys)
	if err != nil {
		return false
	}
	return probe(ctx, livesWithin, newGuard(cmp.Or(label, defaultLabel), ring), addr, incarnation)
}

// probe reports whether an incarnation accepts a liveness connection at addr within the timeout.
func probe(ctx context.Context, timeout time.Duration, guard *guard, addr netip.AddrPort, incarnation uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := openLiveness(ctx, guard, addr, greeting{kind: kindLiveness, to: incarnation})
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// dialLiveness opens a liveness connection from this node.
func (t *netTransport) dialLiveness(ctx context.Context, to netip.AddrPort, incarnation uint64) (net.Conn, error) {
	return openLiveness(ctx, t.guard(), to, greeting{kindLiveness, incarnation, t.incarnation, t.socket.Address()})
}

// openLiveness opens a liveness connection to an incarnation. It returns errEnded if that incarnation has exited.
func openLiveness(ctx context.Context, guard *guard, to netip.AddrPort, hello greeting) (net.Conn, error) {
	message, err := guard.seal(hello.encode())
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{KeepAlive: -1} // heartbeats already detect a dead host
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

// hold replies to a greeting and keeps the connection open until the peer or Shutdown closes it. It returns false if
// there are too many liveness connections.
func (t *netTransport) hold(conn net.Conn, hello greeting) bool {
	started := t.livenessConns.Add(1) <= maxHeld && t.tasks.Go(func() {
		defer t.livenessConns.Add(-1)
		defer conn.Close()
		defer context.AfterFunc(t.ctx, func() { conn.Close() })()
		if hello.to != t.incarnation {
			_, _ = conn.Write([]byte{livenessOther})
			return
		}
		if _, err := conn.Write([]byte{livenessHeld}); err != nil || conn.SetDeadline(time.Time{}) != nil ||
			!t.reachBack(conn, hello) {
			return
		}
		_, _ = conn.Read(make([]byte, 1)) // blocks until the peer closes the connection
	})
	if !started {
		t.livenessConns.Add(-1)
	}
	return started
}

// reachBack dials the advertised address of the node that opened conn and reports the outcome to it, retrying until it
// succeeds. It returns false if conn is closed.
func (t *netTransport) reachBack(conn net.Conn, hello greeting) bool {
	addr, err := netip.ParseAddrPort(hello.address)
	if err != nil {
		return true
	}
	for failed := 0; ; failed++ {
		if probe(t.ctx, streamTimeout, t.guard(), addr, hello.from) {
			_, err := conn.Write([]byte{livenessReached})
			return err == nil
		}
		if failed > 0 {
			if _, err := conn.Write([]byte{livenessUnreached}); err != nil {
				return false
			}
		}
		if clock.Sleep(t.ctx, min(time.Duration(1+failed)*reachAgain, maxReopenAfter)) != nil {
			return false
		}
	}
}
