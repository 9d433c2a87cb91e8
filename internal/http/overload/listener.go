package overload

import (
	"net"
	"net/http"
	"sync"
	"time"
)

// acceptPause is how often a listener checks whether congestion has ended.
const acceptPause = 20 * time.Millisecond

// Protect passes a server's requests through the gate, and counts its connections.
func (g *Gate) Protect(server *http.Server) {
	server.Handler = g.handler(server.Handler)
	next := server.ConnState
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			g.addConnections(1)
		}
		if state == http.StateClosed || state == http.StateHijacked {
			g.addConnections(-1)
		}
		if next != nil {
			next(conn, state)
		}
	}
}

func (g *Gate) addConnections(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.connections += n
}

// congestion reports whether the node has all the connections that it can serve, and whether that is due to more than a
// burst. A connection adds to the backlog only some time after it is accepted, so their number must grow slowly.
func (g *Gate) congestion() (congested, lasting bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.connections < minConnections {
		return false, false
	}
	surge := g.starved && g.connections-g.established >= g.window()/2
	congested = g.measureBacklog() > minQueue+g.throughput()/2 || surge
	return congested, g.overloaded() && g.lastBehind.Sub(g.firstBehind) >= period
}

// Listener wraps socket to accept no connections while the gate is congested. If that lasts, it closes the socket, and
// later calls reopen until that succeeds. A refused client knows at once that it can safely try another node, whereas
// one in the kernel's backlog would be served after it has given up. Only one goroutine may call Accept.
func (g *Gate) Listener(socket net.Listener, reopen func() (net.Listener, error)) net.Listener {
	return &listener{gate: g, address: socket.Addr(), reopen: reopen, socket: socket}
}

type listener struct {
	gate    *Gate
	address net.Addr
	reopen  func() (net.Listener, error)

	mu     sync.Mutex   // guards the fields below
	socket net.Listener // nil while connections are refused
	closed bool
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		socket, err := l.adjust()
		if err != nil {
			return nil, err
		}
		if socket != nil {
			return socket.Accept()
		}
		time.Sleep(acceptPause)
	}
}

// adjust closes or reopens the socket as needed. It returns the socket if a connection may be accepted now.
func (l *listener) adjust() (ready net.Listener, _ error) {
	congested, lasting := l.gate.congestion()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return nil, net.ErrClosed
	case !congested:
		if l.socket == nil {
			l.socket, _ = l.reopen() // the next call tries again
		}
		ready = l.socket
	case lasting && l.socket != nil:
		_ = l.socket.Close() // the descriptor is released in any case
		l.socket = nil
	}
	return ready, nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.socket == nil {
		return nil
	}
	return l.socket.Close()
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.address }
