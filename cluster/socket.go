package cluster

import (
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

	"klatch/internal/clock"
	"klatch/internal/listener/connqueue"
	"klatch/internal/listener/preauth"
	"klatch/internal/platform"
	"klatch/internal/platform/silence"
)

const (
	// maxUnproven caps unauthenticated connections. There is no grace period: members authenticate immediately, and
	// must not wait in the backlog behind an attacker.
	maxUnproven = 128
	// listenPause is the backoff after a socket error.
	listenPause = 50 * time.Millisecond
	// tlsHandshake is the first byte of a TLS connection. No gossip message starts with it.
	tlsHandshake = 0x16
)

// Socket is a node's UDP and TCP port. It is opened before the [Cluster], because other components may accept TLS
// connections on the same port.
type Socket struct {
	tcp     *net.TCPListener
	udp     *net.UDPConn
	address netip.AddrPort // advertised address
	secured *connqueue.Listener
	streams *connqueue.Listener // all connections but TLS: memberlist's, the bus and streams
	log     *zap.Logger

	unproven *preauth.Limit

	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Listen opens a node's socket. It returns ErrInvalid or ErrAdvertise for a bad address.
//
// bind is the IP:port to listen on for UDP and TCP; port 0 picks a free port. advertise is the IP:port at which other
// members reach this node; a missing or zero port means the port of bind. It defaults to bind or, if that is a wildcard
// address, to the source address of the route to one of the seeds, falling back to the host's private address.
func Listen(bind, advertise string, seeds []string, logger *zap.Logger) (*Socket, error) {
	at, err := parseBind(bind)
	if err != nil {
		return nil, err
	}
	address, err := advertised(at, advertise, func() interfaces { return hostInterfaces(seeds) })
	if err != nil {
		return nil, err
	}
	s := &Socket{log: logger, unproven: preauth.New(maxUnproven, 0)}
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

// ListenNear is like [Listen], but chooses the address. Nodes that share a database can usually reach each other on the
// network over which they reach it, so ListenNear binds the source address of the route to one of the servers, or all
// interfaces if advertise is set. It takes the first free port from 7946 to 7955, or else any free port. If all
// servers are loopback addresses, it binds a free loopback port. If none has a route, it logs a warning and binds the
// host's private address, or else loopback. If the host has no network address at all, it returns ErrAdvertise: a node
// that starts early in a boot would otherwise stay on loopback, where its peers never reach it.
func ListenNear(servers []string, advertise string, logger *zap.Logger) (*Socket, error) {
	return listenNear(hostInterfaces(servers), advertise, logger)
}

func listenNear(h interfaces, advertise string, logger *zap.Logger) (*Socket, error) {
	mustGuess := advertise == "" && !h.toSeed.IsValid() && !h.seedsHere
	if mustGuess && !slices.ContainsFunc(h.all, netip.Addr.IsGlobalUnicast) {
		return nil, fmt.Errorf("%w: the store is on another host, and this host has no network address; "+
			"start the node again once the network is up", ErrAdvertise)
	}
	s, err := listenFirst(autoBinds(advertise, h), advertise, logger)
	if err == nil && mustGuess {
		logger.Warn("the store's host does not resolve or has no route, so the gossip address is a guess; "+
			"if other nodes cannot reach it, restart this node or set --gossip", zap.String("address", s.Address()))
	}
	return s, err
}

// listenFirst listens on the first address that is not in use.
func listenFirst(binds []netip.AddrPort, advertise string, logger *zap.Logger) (s *Socket, err error) {
	for _, bind := range binds {
		if s, err = Listen(bind.String(), advertise, nil, logger); !errors.Is(err, platform.ErrAddrInUse) {
			break
		}
	}
	return s, err
}

func (s *Socket) open(bind netip.AddrPort) error {
	err := s.openOnce(bind)
	// For port 0, the OS picks a free TCP port, which may be taken for UDP, so retry a few times.
	for attempts := 1; err != nil && bind.Port() == 0 && attempts < 10; attempts++ {
		err = s.openOnce(bind)
	}
	return err
}

func (s *Socket) openOnce(bind netip.AddrPort) (err error) {
	if s.tcp, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(bind)); err != nil {
		return err
	}
	same := netip.AddrPortFrom(bind.Addr(), s.port())
	if s.udp, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(same)); err != nil {
		return errors.Join(err, s.tcp.Close())
	}
	return nil
}

// port returns the port for TCP and UDP.
func (s *Socket) port() uint16 { return uint16(s.tcp.Addr().(*net.TCPAddr).Port) }

// Address returns the advertised IP:port.
func (s *Socket) Address() string { return s.address.String() }

// TLS returns a listener for incoming TLS connections, before their handshake. Call a connection's Proven method once
// the peer has authenticated; until then it may be closed to make room for a newer one. Close the listener if TLS is
// not needed, so that such connections are dropped immediately.
func (s *Socket) TLS() net.Listener { return s.secured }

// Close closes the socket. Close the [Cluster] first.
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
			s.unproven.Add(accepted)
			s.running.Go(func() { s.route(accepted) })
		} else if s.ctx.Err() == nil {
			s.log.Error("cannot accept a TCP connection", zap.Error(err))
			_ = clock.Sleep(s.ctx, listenPause)
		}
	}
}

// route dispatches a connection to the TLS or gossip listener, based on its first byte.
func (s *Socket) route(conn *inbound) {
	ctx, cancel := context.WithTimeout(s.ctx, streamTimeout)
	defer cancel()
	inTime := context.AfterFunc(ctx, func() { conn.Close() })
	_, err := io.ReadFull(conn.Conn, conn.first[:])
	switch {
	case !inTime() || err != nil:
		conn.Close()
	case conn.first[0] == tlsHandshake:
		// A Raft stream to a dead host would block for minutes, and the removal of that host would stop all writes.
		silence.Detect(conn.Conn, silence.Limit)
		s.secured.Give(ctx, conn)
	default:
		s.streams.Give(ctx, conn)
	}
}

// inbound is an accepted TCP connection, which may not be authenticated yet.
type inbound struct {
	net.Conn
	socket *Socket
	first  [1]byte // peeked by route
	begun  bool    // first has been returned by Read
}

// Read implements net.Conn.
func (c *inbound) Read(p []byte) (int, error) {
	if c.begun || len(p) == 0 {
		return c.Conn.Read(p)
	}
	c.begun = true
	return copy(p, c.first[:]), nil
}

// descriptor returns the connection's file descriptor, only for polling.
func (c *inbound) descriptor() (descriptor uintptr) {
	if raw, err := c.Conn.(*net.TCPConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { descriptor = fd }) // both fail only if the connection is closed
	}
	return descriptor
}

// Proven marks the connection as authenticated.
func (c *inbound) Proven() { c.socket.unproven.Remove(c) }

// Close implements net.Conn.
func (c *inbound) Close() error {
	c.Proven() // release its slot in unproven
	return c.Conn.Close()
}
