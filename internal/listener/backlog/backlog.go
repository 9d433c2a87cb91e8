// Package backlog discards the HTTP connections whose clients gave up while they waited in the kernel's accept queue.
//
// Under overload, that queue holds thousands of them. A server that handled their requests would keep the connections
// behind them waiting until those were abandoned too, even after the overload has ended.
package backlog

import (
	"net"
	"time"
)

// minWait is how long a connection must have waited to count as abandoned. A client that closes only its sending side,
// as netcat does, looks the same but expects a response.
const minWait = 500 * time.Millisecond

// SkipAbandoned wraps a TCP listener to discard abandoned connections. It keeps those that begin with a DELETE, since a
// logout is worth doing even if its client has left. It has an effect only on Linux.
func SkipAbandoned(inner net.Listener) net.Listener { return listener{inner} }

type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !canDiscard(conn, minWait) {
			return conn, err
		}
		conn.Close()
	}
}
