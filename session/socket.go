package session

import (
	"context"
	"errors"
	"net"
)

// closeWithLogin returns a connection that the handler has hijacked, as for a WebSocket. If the handler has seen a
// logged-in user, the connection is closed when that session ends or gets a new secret. Otherwise it would keep serving
// Ann after her logout. A handler that calls Watch closes its connection itself, so that it can say why.
func (c *requestState) closeWithLogin(conn net.Conn) net.Conn {
	c.mu.Lock()
	s, used := c.session, c.stage.used()
	c.mu.Unlock()
	if !used || s == nil || !s.Saved() || s.User() == "" {
		return conn
	}
	ctx, stop := context.WithCancel(context.Background())
	c.db.GoWatch(stop, func() {
		for ctx.Err() == nil { // an outage ends a watch, but closes no connection
			err := c.db.Watch(ctx, s.ID(), s, true)
			if errors.Is(err, ErrGone) {
				if !c.watched.Load() {
					_ = conn.Close() // the handler's next read or write fails
				}
				return
			}
		}
	})
	return &watchedConn{conn, stop}
}

// watchedConn stops the watch of its session when it is closed.
type watchedConn struct {
	net.Conn
	stop context.CancelFunc
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	c.stop()
	return c.Conn.Close()
}

// NetConn returns the underlying connection, like the method of tls.Conn.
func (c *watchedConn) NetConn() net.Conn { return c.Conn }
