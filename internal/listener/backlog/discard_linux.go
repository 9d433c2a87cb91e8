package backlog

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tcpEstablished is TCP_ESTABLISHED in netinet/tcp.h.
const tcpEstablished = 1

// canDiscard reports whether the client has closed conn, has sent nothing for minWait, and has not sent a DELETE.
func canDiscard(conn net.Conn, minWait time.Duration) (discard bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails only for a closed connection
		discard = isAbandoned(int(fd), minWait) && !beginsWith(int(fd), "DELETE ")
	})
	return discard
}

func isAbandoned(fd int, minWait time.Duration) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && info.State != tcpEstablished && int64(info.Last_data_recv) >= minWait.Milliseconds()
}

func beginsWith(fd int, prefix string) bool {
	start := make([]byte, len(prefix))
	_, _, err := unix.Recvfrom(fd, start, unix.MSG_PEEK)
	return err == nil && string(start) == prefix
}
