package postgres

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

func TestClientParametersConfigureTheSocket(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	options := [...]int{unix.TCP_KEEPIDLE, unix.TCP_KEEPINTVL, unix.TCP_KEEPCNT, unix.TCP_USER_TIMEOUT}
	for query, want := range map[string][len(options)]int{
		"gssencmode=disable":              {1, 1, 4, 5000},
		"keepalives=1&keepalives_idle=30": {30, 1, 4, 5000},

		"keepalives_interval=7&keepalives_count=2&tcp_user_timeout=10000": {2, 7, 2, 10000},
	} {
		parsed, err := parse("postgres://127.0.0.1/shop?" + query)
		if err != nil {
			t.Fatal(err)
		}
		config := parsed.(*connector).config.ConnConfig
		conn, err := config.DialFunc(t.Context(), "tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		var got [len(options)]int
		raw, _ := conn.(*net.TCPConn).SyscallConn()
		_ = raw.Control(func(fd uintptr) {
			for i, option := range options {
				got[i], _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option)
			}
		})
		_ = conn.Close()
		if got != want || len(config.RuntimeParams) != 1 {
			t.Errorf("%s: socket options = %v, want %v; settings for the server = %v, want only application_name",
				query, got, want, config.RuntimeParams)
		}
	}
}
