package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/connqueue"
)

const (
	// socketBuffer is the size of the kernel's buffer for packets that this node has not read yet.
	socketBuffer = 2 << 20
	// maxUnproven limits the open connections on which no member's message has arrived yet. If there are more, the oldest
	// connection is closed. A member sends its message at once, so its connection counts only for a moment. So strangers
	// cannot lock members out by opening many connections.
	maxUnproven = 128
	// listenPause is the pause after an error of a socket.
	listenPause = 50 * time.Millisecond
	// tlsHandshake is the first byte of a TLS connection. The messages of members never begin with it.
	tlsHandshake = 0x16
)

// Socket is the address of a node, for UDP and TCP. A [Cluster] opens it by itself. Open it before with [Listen] if other parts of
// the node use TLS connections at the same address.
type Socket struct {
	tcp     *net.TCPListener
	udp     *net.UDPConn
	address netip.AddrPort // at which other nodes reach this one
	secured *connqueue.Listener
	streams *connqueue.Listener // for the bus
	log     *zap.Logger

	mu       sync.Mutex // guards unproven
	unproven []*inbound // oldest first

	ctx     context.Context // ends when Close is called
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Listen opens the socket of a node. It needs only the options Bind, Advertise, Seeds and Logger. It returns ErrInvalid or
// ErrAdvertise if an address is wrong.
func Listen(opts Options) (*Socket, error) {
	at, err := parseBind(cmp.Or(opts.Bind, defaultBind))
	if err != nil {
		return nil, err
	}
	address, err := advertised(at, opts.Advertise, func() interfaces { return hostInterfaces(opts.Seeds) })
	if err != nil {
		return nil, err
	}
	s := &Socket{log: cmp.Or(opts.Logger, zap.NewNop())}
	if err := s.open(at); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", at, err)
	}
	if address.Port() == 0 {
		address = netip.AddrPortFrom(address.Addr(), s.port())
	}
	s.address = address
	s.secured, s.streams = connqueue.New(s.tcp.Addr()), connqueue.New(s.tcp.Addr())
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.running.Go(s.accept)
	return s, nil
}

func (s *Socket) open(bind netip.AddrPort) error {
	// The system chooses a port that is free for TCP. The same port may be in use for UDP, so try several times.
	attempts := 1
	if bind.Port() == 0 {
		attempts = 10
	}
	var errs error
	for range attempts {
		err := s.openOnce(bind)
		if err == nil {
			return nil
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

func (s *Socket) openOnce(bind netip.AddrPort) (err error) {
	if s.tcp, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(bind)); err != nil {
		return err
	}
	same := netip.AddrPortFrom(bind.Addr(), s.port())
	if s.udp, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(same)); err != nil {
		return errors.Join(err, s.tcp.Close())
	}
	_ = s.udp.SetReadBuffer(socketBuffer) // with a smaller buffer, more packets are lost under load; the bus repairs this
	return nil
}

// port returns the port for TCP and UDP.
func (s *Socket) port() uint16 { return uint16(s.tcp.Addr().(*net.TCPAddr).Port) }

// Address returns the IP:port at which other nodes reach this one.
func (s *Socket) Address() string { return s.address.String() }

// TLS returns the listener for the TLS connections, before their handshake. They have a method Proven. Call it when the other side
// has shown that it is a member. Until then, the connection may be closed in favour of a newer one. If the node needs no TLS
// connections, close the listener. They are then closed at once.
func (s *Socket) TLS() net.Listener { return s.secured }

// Close closes the socket. Close the [Cluster] before.
func (s *Socket) Close() error {
	s.cancel()
	s.secured.Close()
	s.streams.Close()
	err := s.tcp.Close()
	if closed := s.udp.Close(); !errors.Is(closed, net.ErrClosed) { // the bus closes it too
		err = errors.Join(err, closed)
	}
	s.running.Wait()
	return err
}

func (s *Socket) accept() {
	for s.ctx.Err() == nil {
		conn, err := s.tcp.AcceptTCP()
		if err == nil {
			accepted := &inbound{Conn: conn, socket: s}
			s.admit(accepted)
			s.running.Go(func() { s.route(accepted) })
		} else if s.ctx.Err() == nil {
			s.log.Error("cannot accept a TCP connection", zap.Error(err))
			_ = clock.Sleep(s.ctx, listenPause)
		}
	}
}

// route gives a connection to the part of the node that speaks its protocol, which the first byte shows.
func (s *Socket) route(conn *inbound) {
	ctx, cancel := context.WithTimeout(s.ctx, streamTimeout)
	defer cancel()
	inTime := context.AfterFunc(ctx, func() { conn.Close() })
	_, err := io.ReadFull(conn.Conn, conn.first[:])
	switch {
	case !inTime() || err != nil:
		conn.Close()
	case conn.first[0] == tlsHandshake:
		s.secured.Give(ctx, conn)
	default:
		s.streams.Give(ctx, conn)
	}
}

// admit adds a connection to unproven. If there are too many, it closes the oldest.
func (s *Socket) admit(conn *inbound) {
	s.mu.Lock()
	s.unproven = append(s.unproven, conn)
	var oldest *inbound
	if len(s.unproven) > maxUnproven {
		oldest = s.unproven[0]
	}
	s.mu.Unlock()
	if oldest != nil {
		oldest.Close()
	}
}

// inbound is a TCP connection that another node, or a stranger, has opened to this node.
type inbound struct {
	net.Conn
	socket *Socket
	first  [1]byte // read from the connection before its reader has it
	begun  bool    // the reader has the first byte
}

// Read implements net.Conn.
func (c *inbound) Read(p []byte) (int, error) {
	if c.begun || len(p) == 0 {
		return c.Conn.Read(p)
	}
	c.begun = true
	return copy(p, c.first[:]), nil
}

// SetLinger is that of net.TCPConn.
func (c *inbound) SetLinger(sec int) error { return c.Conn.(*net.TCPConn).SetLinger(sec) }

// Proven says that the other side is a member.
func (c *inbound) Proven() {
	c.socket.mu.Lock()
	defer c.socket.mu.Unlock()
	if i := slices.Index(c.socket.unproven, c); i >= 0 {
		c.socket.unproven = slices.Delete(c.socket.unproven, i, i+1)
	}
}

// Close implements net.Conn.
func (c *inbound) Close() error {
	c.Proven() // it is no longer open
	return c.Conn.Close()
}
