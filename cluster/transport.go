package cluster

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/clock"
	"klatch/internal/task"
)

const (
	// maxPacket is the size of the largest UDP packet.
	maxPacket = 64 << 10
	// packetsAhead is the capacity of the packet queue to memberlist.
	packetsAhead = 64
)

// netTransport carries the bus over UDP and TCP on one address. It replaces memberlist's transport, which allocates 64
// KiB per packet regardless of size, making garbage collection cost more than the rest of the bus.
type netTransport struct {
	socket      *Socket
	log         *log.Logger
	guard       func() *guard
	incarnation uint64
	// deliver receives bus datagrams directly. memberlist would decrypt them again and pass them through two more
	// goroutines.
	deliver func(message []byte)
	backlog *backlog
	accept  func(net.Conn, greeting) bool // takes over a stream

	packets       chan *memberlist.Packet
	streams       chan net.Conn
	ctx           context.Context // canceled by Shutdown
	cancel        context.CancelFunc
	tasks         task.Group   // reads the socket and serves inbound liveness connections
	livenessConns atomic.Int32 // number of inbound liveness connections
}

// newTransport starts reading from the socket. If memberlist then fails to start, the caller must call Shutdown,
// because memberlist does not.
func (c *Cluster) newTransport(logger *log.Logger) *netTransport {
	t := &netTransport{
		socket:      c.opts.Socket,
		log:         logger,
		guard:       c.newGuard,
		accept:      c.peerStreams.accept,
		incarnation: c.self.Incarnation,
		deliver:     c.receiver.enqueueMessage,
		backlog:     &c.receiver.backlog,
		packets:     make(chan *memberlist.Packet, packetsAhead),
		streams:     make(chan net.Conn),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.tasks.Go(t.readPackets)
	t.tasks.Go(t.acceptStreams)
	return t
}

func (t *netTransport) readPackets() {
	buffer, guard := make([]byte, maxPacket), t.guard()
	for t.ctx.Err() == nil {
		n, from, err := t.socket.udp.ReadFromUDPAddrPort(buffer)
		if err != nil {
			if t.ctx.Err() == nil {
				t.log.Printf("[ERR] memberlist: reading a UDP packet: %v", err)
				_ = clock.Sleep(t.ctx, listenPause)
			}
			continue
		}
		t.backlog.add()
		t.dispatch(guard, buffer[:n], from)
		t.backlog.done()
	}
}

// dispatch passes a packet to the bus or to memberlist. It does not retain packet.
func (t *netTransport) dispatch(guard *guard, packet []byte, from netip.AddrPort) {
	switch busMessage, err := guard.packet(packet); {
	case len(packet) == 0:
	case err != nil:
		t.log.Printf("[WARN] memberlist: dropped a packet: %v from=%s", err, from)
	case busMessage != nil:
		t.deliver(busMessage)
	default:
		p := &memberlist.Packet{Buf: bytes.Clone(packet), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}
		select {
		case t.packets <- p:
		case <-t.ctx.Done():
		}
	}
}

func (t *netTransport) acceptStreams() {
	for {
		conn, err := t.socket.streams.Accept()
		if err != nil {
			return // the listener is closed
		}
		guarded := &guardedConn{Conn: conn, guard: t.guard(), hold: t.takeOver, proven: conn.(*inbound).Proven}
		select {
		case t.streams <- guarded:
		case <-t.ctx.Done():
			guarded.Close()
		}
	}
}

func (t *netTransport) takeOver(conn net.Conn, hello greeting) bool {
	if hello.kind == kindStream {
		return t.accept(conn, hello)
	}
	return t.hold(conn, hello)
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *netTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.socket.address.Addr().Unmap().AsSlice(), int(t.socket.address.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t *netTransport) WriteTo(packet []byte, to string) (time.Time, error) {
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.socket.udp.WriteToUDPAddrPort(packet, addr)
	return time.Now(), err
}

// PacketCh implements memberlist.Transport.
func (t *netTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements memberlist.Transport.
func (t *netTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", to, timeout)
	if err != nil {
		return nil, err
	}
	return &guardedConn{Conn: conn, guard: t.guard(), proven: func() {}}, nil
}

// StreamCh implements memberlist.Transport.
func (t *netTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *netTransport) Shutdown() error {
	t.cancel()
	err := errors.Join(t.socket.streams.Close(), t.socket.udp.Close())
	t.tasks.Close()
	return err
}

// guardedTransport takes the streams out of the connections that an [Options.Transport] accepts.
type guardedTransport struct {
	memberlist.Transport
	conns  chan net.Conn
	cancel context.CancelFunc
	tasks  task.Group
}

func (c *Cluster) guardTransport(inner memberlist.Transport) *guardedTransport {
	ctx, cancel := context.WithCancel(context.Background())
	t := &guardedTransport{Transport: inner, conns: make(chan net.Conn), cancel: cancel}
	hold := func(conn net.Conn, hello greeting) bool {
		return hello.kind == kindStream && c.peerStreams.accept(conn, hello)
	}
	t.tasks.Go(func() {
		for {
			select {
			case conn := <-inner.StreamCh():
				select {
				case t.conns <- &guardedConn{Conn: conn, guard: c.newGuard(), hold: hold, proven: func() {}}:
				case <-ctx.Done():
					conn.Close()
				}
			case <-ctx.Done():
				return
			}
		}
	})
	return t
}

// StreamCh implements memberlist.Transport.
func (t *guardedTransport) StreamCh() <-chan net.Conn { return t.conns }

// Shutdown implements memberlist.Transport.
func (t *guardedTransport) Shutdown() error {
	err := t.Transport.Shutdown() // may wait until its last connection has been taken
	t.cancel()
	t.tasks.Close()
	return err
}

// boundedTransport sets a deadline on every TCP connection that this node opens. memberlist sets none for user
// messages. Without a deadline, a message to a frozen peer would block until TCP gives up.
type boundedTransport struct{ memberlist.Transport }

// DialTimeout implements memberlist.Transport.
func (t boundedTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}
