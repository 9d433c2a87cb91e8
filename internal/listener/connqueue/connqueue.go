// Package connqueue provides a [net.Listener] that is fed connections accepted elsewhere, so that several servers can
// share one port.
package connqueue

import (
	"context"
	"net"
)

// Listener is a [net.Listener] that accepts the connections passed to Give. Create one with [New].
type Listener struct {
	address net.Addr
	conns   chan net.Conn
	closed  context.Context
	close   context.CancelFunc
}

var _ net.Listener = (*Listener)(nil)

// New returns a Listener that reports address, which should be that of the underlying listener.
func New(address net.Addr) *Listener {
	l := &Listener{address: address, conns: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

// Give blocks until Accept takes conn. It closes conn if ctx is done or the listener is closed first.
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
