package cluster

import (
	"testing"

	"golang.org/x/sys/unix"

	"klatch/internal/platform/silence"
)

// TestReplace in test/lifecycle shows the effect: without the timeout, removing a dead host stops all writes.
func TestSocketDetectsSilenceOnConnectionsOfTheStore(t *testing.T) {
	s := listenOnLoopback(t)
	dial(t, s, tlsHandshake)
	conn, err := s.TLS().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	got, err := unix.GetsockoptInt(int(conn.(*inbound).descriptor()), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
	if want := int(silence.Limit.Milliseconds()); err != nil || got != want {
		t.Errorf("TCP_USER_TIMEOUT = %d, %v, want %d", got, err, want)
	}
}
