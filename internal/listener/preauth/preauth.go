// Package preauth limits the connections of a listener that have not authenticated yet.
//
// Refusing new connections at the limit would let an attacker lock everyone out by holding connections open. Instead,
// the oldest connection is closed to make room, but only after a grace period. Until then the listener stops accepting,
// so a burst of legitimate clients waits in the kernel's backlog and none of them fails.
package preauth

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// The limit of each listener for clients. The grace period covers a TLS handshake and a request on a slow network.
const (
	MaxClients  = 1024
	ClientGrace = 2 * time.Second
)

// Limit tracks the unauthenticated connections of one listener. It is safe for concurrent use.
type Limit struct {
	size  int
	grace time.Duration
	freed chan struct{} // wakes Add

	mu      sync.Mutex // guards pending
	pending []pending  // oldest first
}

type pending struct {
	conn  net.Conn
	added time.Time
}

// New returns a limit of size connections, each of which has at least grace to authenticate.
func New(size int, grace time.Duration) *Limit {
	return &Limit{size: size, grace: grace, freed: make(chan struct{}, 1)}
}

// Add registers a new connection. Call it from the accept loop. At the limit, it blocks until a connection is removed,
// or until the grace period of the oldest has ended and Add has closed it.
func (l *Limit) Add(conn net.Conn) {
	for {
		evicted, wait := l.tryAdd(conn)
		if secured, ok := evicted.(*tls.Conn); ok {
			evicted = secured.NetConn() // closing the TLS layer sends an alert, which can block
		}
		if evicted != nil {
			evicted.Close()
		}
		if wait <= 0 {
			return
		}
		select {
		case <-l.freed:
		case <-time.After(wait):
		}
	}
}

// tryAdd adds conn and returns the connection that it replaces, if any. If there is no room, it returns how long to
// wait.
func (l *Limit) tryAdd(conn net.Conn) (evicted net.Conn, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending) >= l.size {
		if wait := l.grace - time.Since(l.pending[0].added); wait > 0 {
			return nil, wait
		}
		evicted = l.pending[0].conn
		l.pending = slices.Delete(l.pending, 0, 1)
	}
	l.pending = append(l.pending, pending{conn, time.Now()})
	return evicted, 0
}

// Remove exempts a connection that has authenticated or closed. It does nothing if conn is not registered.
func (l *Limit) Remove(conn net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.pending, func(p pending) bool { return p.conn == conn }); i >= 0 {
		l.pending = slices.Delete(l.pending, i, i+1)
		select {
		case l.freed <- struct{}{}:
		default:
		}
	}
}

type removeKey struct{}

// Protect applies the limit to an unstarted HTTP server. A connection counts until a handler calls [Authenticated].
// Protect wraps server.ConnContext, which must be set, and replaces server.ConnState.
func (l *Limit) Protect(server *http.Server) {
	next := server.ConnContext
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context { // runs in the accept loop
		l.Add(conn)
		return next(context.WithValue(ctx, removeKey{}, sync.OnceFunc(func() { l.Remove(conn) })), conn)
	}
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			l.Remove(conn)
		}
	}
}

// Authenticated exempts the connection of an HTTP request from its limit, if it has one. Only the first call for a
// connection takes a lock.
func Authenticated(r *http.Request) {
	if remove, ok := r.Context().Value(removeKey{}).(func()); ok {
		remove()
	}
}
