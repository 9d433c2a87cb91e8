package cluster

import (
	"bytes"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
)

const (
	// maxPacket is the size of the largest UDP packet.
	maxPacket = 64 << 10
	// packetsAhead is the capacity of the packet queue to memberlist.
	packetsAhead = 64
	// sendBuffer limits the kernel's buffer, which would otherwise grow to megabytes for each congested peer.
	sendBuffer = 256 << 10
)

// A dialFunc opens the TCP connection of the bus or of a stream.
type dialFunc func(ctx context.Context, to netip.AddrPort, timeout time.Duration) (net.Conn, error)

func dialTCP(ctx context.Context, to netip.AddrPort, timeout time.Duration) (net.Conn, error) {
	dialer := net.Dialer{Timeout: timeout, KeepAlive: -1} // heartbeats and ticks already detect a dead host
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if err == nil {
		_ = conn.(*net.TCPConn).SetWriteBuffer(sendBuffer) // best effort
	}
	return conn, err
}

// dial is the dialFunc of the configured network.
func (o Options) dial(ctx context.Context, to netip.AddrPort, timeout time.Duration) (net.Conn, error) {
	if o.Transport != nil {
		return o.Transport.DialTimeout(to.String(), timeout)
	}
	return dialTCP(ctx, to, timeout)
}

// guardedTransport stands between memberlist and the network. It passes everything that arrives through the guard, and
// takes out the connections that begin with a greeting.
type guardedTransport struct {
	memberlist.Transport
	guard *guard
	conns *connections
	log   *log.Logger

	packets chan *memberlist.Packet
	streams chan net.Conn
	ctx     context.Context // canceled by Shutdown
	cancel  context.CancelFunc
	tasks   task.Group
}

// newTransport returns a transport that does not read yet. If memberlist fails to start, the caller must call Shutdown,
// because memberlist does not.
func (c *Cluster) newTransport(logger *log.Logger) *guardedTransport {
	t := &guardedTransport{
		Transport: alone{}, guard: c.guard, conns: c.conns, log: logger,
		packets: make(chan *memberlist.Packet, packetsAhead), streams: make(chan net.Conn),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	switch {
	case c.opts.Transport != nil:
		t.Transport = c.opts.Transport
	case c.opts.Socket != nil:
		t.Transport = socketTransport{socket: c.opts.Socket}
	}
	return t
}

// listen starts reading from the network. Call it after memberlist.Create, which accepts joins before it lists its own
// node: a peer that is already waiting would join successfully, and learn of no member. See Create in
// https://github.com/hashicorp/memberlist/blob/v0.7.0/memberlist.go.
func (t *guardedTransport) listen(accept acceptFunc) {
	switch network := t.Transport.(type) {
	case alone:
	case socketTransport:
		t.tasks.Go(func() { t.readPackets(network.socket.udp) })
		t.tasks.Go(func() { t.acceptStreams(network.socket.streams, accept) })
	default:
		t.tasks.Go(func() { t.forward(accept) })
	}
}

// forward reads from an [Options.Transport].
func (t *guardedTransport) forward(accept acceptFunc) {
	for {
		select {
		case p := <-t.Transport.PacketCh():
			t.deliver(p)
		case conn := <-t.Transport.StreamCh():
			t.deliverStream(conn, accept)
		case <-t.ctx.Done():
			return
		}
	}
}

func (t *guardedTransport) readPackets(udp *net.UDPConn) {
	buffer := make([]byte, maxPacket)
	for {
		switch n, from, err := udp.ReadFrom(buffer); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			t.log.Printf("[ERR] memberlist: reading a UDP packet: %v", err)
			_ = clock.Sleep(t.ctx, listenPause)
		case n > 0:
			t.deliver(&memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()})
		}
	}
}

func (t *guardedTransport) acceptStreams(listener net.Listener, accept acceptFunc) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return // the listener is closed
		}
		t.deliverStream(conn, accept)
	}
}

// deliver passes a packet to memberlist.
func (t *guardedTransport) deliver(p *memberlist.Packet) {
	if err := t.guard.packet(p.Buf); err != nil {
		t.log.Printf("[WARN] memberlist: dropped a packet: %v from=%s", err, p.From)
		return
	}
	select {
	case t.packets <- p:
	case <-t.ctx.Done():
	}
}

// deliverStream passes a connection to memberlist.
func (t *guardedTransport) deliverStream(conn net.Conn, accept acceptFunc) {
	select {
	case t.streams <- &guardedConn{Conn: conn, guard: t.guard, accept: accept}:
	case <-t.ctx.Done():
		conn.Close()
	}
}

// WriteTo implements memberlist.Transport. It also sends the packet over the bus connection, so that joins, departures
// and changes of state spread as fast where UDP is blocked. memberlist sends few packets, and tolerates duplicates.
func (t *guardedTransport) WriteTo(packet []byte, to string) (time.Time, error) {
	sent, err := t.Transport.WriteTo(packet, to)
	if t.conns.sendPacket(packet, to) {
		return sent, nil
	}
	return sent, err
}

// DialTimeout implements memberlist.Transport.
func (t *guardedTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return &guardedConn{Conn: conn, guard: t.guard}, nil
}

// PacketCh implements memberlist.Transport.
func (t *guardedTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *guardedTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *guardedTransport) Shutdown() error {
	err := t.Transport.Shutdown() // before cancel: it may wait for forward to take a pending connection
	t.cancel()
	t.tasks.Close()
	return err
}

// socketTransport sends through a [Socket]. Its channels are unused, because guardedTransport reads the socket.
type socketTransport struct {
	alone
	socket *Socket
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t socketTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.socket.address.Addr().Unmap().AsSlice(), int(t.socket.address.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t socketTransport) WriteTo(packet []byte, to string) (time.Time, error) {
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return time.Time{}, err
	}
	_, err = t.socket.udp.WriteToUDPAddrPort(packet, addr)
	return time.Now(), err
}

// DialTimeout implements memberlist.Transport.
func (socketTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", to, timeout)
}

// Shutdown implements memberlist.Transport.
func (t socketTransport) Shutdown() error {
	return errors.Join(t.socket.streams.Close(), t.socket.udp.Close())
}
