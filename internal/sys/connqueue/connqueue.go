// Package connqueue has a [net.Listener] whose connections come from another listener. So several servers can share one port.
package connqueue

import (
	"context"
	"net"
)

// Listener is a [net.Listener] for the connections that Give passes to it. Create it with [New].
type Listener struct {
	address net.Addr
	conns   chan net.Conn
	closed  context.Context
	close   context.CancelFunc
}

var _ net.Listener = (*Listener)(nil)

// New returns a listener. The address is the one of the listener that accepts the connections.
func New(address net.Addr) *Listener {
	l := &Listener{address: address, conns: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Give waits until Accept takes the connection. If ctx ends or the listener is closed before that, Give closes the connection.
func (l *Listener) Give(ctx context.Context, conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed.Done():
		conn.Close()
	case <-ctx.Done():
		conn.Close()
	}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error { l.close(); return nil }

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return l.address }
