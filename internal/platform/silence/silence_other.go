//go:build !linux

package silence

import (
	"net"
	"time"
)

func setUserTimeout(*net.TCPConn, time.Duration) {}
