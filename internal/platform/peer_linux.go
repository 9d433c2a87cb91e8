package platform

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerClosed reports whether the peer has closed or half-closed a socket, even if unread data remains. It consumes
// nothing and does not block.
func PeerClosed(conn syscall.Conn) (closed bool) {
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0) // -1 if interrupted
			closed = ready > 0
		})
	}
	return closed || err != nil
}
