package netsim

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// maxPacketBytes is the largest payload of a UDP datagram over IPv4.
const maxPacketBytes = 65507

// Transport connects one node to the network. It is safe for concurrent use.
type Transport struct {
	network *Network
	node    *node
	packets chan *memberlist.Packet
	streams chan net.Conn

	shut, crashed bool // guarded by the network's lock
}

var _ memberlist.Transport = (*Transport)(nil)

// Addr returns the address of the node.
func (t *Transport) Addr() netip.AddrPort { return t.node.addr }

// FinalAdvertiseAddr implements memberlist.Transport. If ip is empty, it returns the node's own address.
func (t *Transport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if ip == "" {
		return t.node.addr.Addr().AsSlice(), int(t.node.addr.Port()), nil
	}
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return addr.AsSlice(), port, nil
}

// WriteTo implements memberlist.Transport. As with UDP, loss is silent; it fails only for an invalid address, an
// oversized packet, or after Shutdown.
func (t *Transport) WriteTo(p []byte, to string) (time.Time, error) {
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return time.Time{}, t.fault("write", "udp", nil, fmt.Errorf("%w: %w", ErrInvalid, err))
	}
	if len(p) > maxPacketBytes {
		return time.Time{}, t.fault("write", "udp", net.UDPAddrFromAddrPort(addr),
			os.NewSyscallError("sendto", syscall.EMSGSIZE))
	}
	filter := t.network.filter.Load()
	filtered := filter != nil && (*filter)(t.node.addr, addr, p)
	if err := t.network.send(t, addr, p, filtered); err != nil {
		return time.Time{}, t.fault("write", "udp", net.UDPAddrFromAddrPort(addr), err)
	}
	return time.Now(), nil
}

// PacketCh implements memberlist.Transport.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// DialTimeout implements memberlist.Transport. A timeout of zero means one minute.
func (t *Transport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(to)
	if err != nil {
		return nil, t.fault("dial", "tcp", nil, fmt.Errorf("%w: %w", ErrInvalid, err))
	}
	conn, err := t.network.dial(t, addr, timeout)
	if err != nil {
		return nil, t.fault("dial", "tcp", net.TCPAddrFromAddrPort(addr), err)
	}
	return conn, nil
}

// Shutdown implements memberlist.Transport. It resets streams that have not been accepted and leaves the rest open. It
// is idempotent.
func (t *Transport) Shutdown() error {
	n := t.network
	n.mu.Lock()
	defer n.mu.Unlock()
	t.shut = true
	if t.node.transport == t {
		t.node.transport = nil
	}
	for {
		select {
		case conn := <-t.streams:
			conn.(*end).abort(syscall.ECONNRESET)
		default:
			return nil
		}
	}
}

// fault wraps an error in a net.OpError, as package net does.
func (t *Transport) fault(op, network string, to net.Addr, err error) error {
	return &net.OpError{Op: op, Net: network, Source: t.node.tcp, Addr: to, Err: err}
}
