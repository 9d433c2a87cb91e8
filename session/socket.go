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
	stop := c.afterLogout(func() {
		_ = conn.Close() // the handler's next read or write fails
	})
	if stop == nil {
		return conn
	}
	return &watchedConn{conn, stop}
}

// afterLogout calls end when the session ends or gets a new secret, unless the handler has called Watch by then. It
// returns the function that stops the watch, or nil if the handler has not seen a logged-in user.
func (c *requestState) afterLogout(end func()) context.CancelFunc {
	c.mu.Lock()
	s, used := c.session, c.stage.used()
	c.mu.Unlock()
	if !used || s == nil || !s.Saved() || s.User() == "" {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	c.db.InFlight.GoWatch(stop, func() {
		for ctx.Err() == nil { // an outage ends a watch, but closes no connection
			err := c.db.InFlight.Watch(ctx, c.db.Key(s.ID()), s.Record(), true)
			if errors.Is(err, ErrGone) {
				if !c.watched.Load() {
					end()
				}
				return
			}
		}
	})
	return stop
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
