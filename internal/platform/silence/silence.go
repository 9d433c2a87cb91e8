// Package silence makes the operating system detect TCP connections that have died without a reset.
package silence

import (
	"net"
	"time"
)

// Limit is the usual limit for [Detect]. It allows for four retransmissions on a local network.
const Limit = 5 * time.Second

// Detect makes a TCP connection fail when the other host has accepted nothing for limit, as after a firewall has
// forgotten the connection. By default, that takes a quarter of an hour. Other kinds of connection are left alone.
//
// Keepalives cover an idle connection. One with data in flight is covered only on Linux, where it also fails if the
// receiver's buffer stays full for limit.
func Detect(conn net.Conn, limit time.Duration) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	const probes = 4
	interval := limit / (1 + probes)
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: interval, Interval: interval, Count: probes}
	_ = tcp.SetKeepAliveConfig(keepAlive) // the connection is usable without
	setUserTimeout(tcp, limit)
}
