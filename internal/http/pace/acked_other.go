//go:build !linux

package pace

import "net"

// acked returns 0; the acknowledged byte count is available only on Linux.
func acked(net.Conn) uint64 { return 0 }
