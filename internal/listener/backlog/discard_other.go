//go:build !linux

package backlog

import (
	"net"
	"time"
)

// canDiscard returns false; the state of a connection is available only on Linux.
func canDiscard(net.Conn, time.Duration) bool { return false }
