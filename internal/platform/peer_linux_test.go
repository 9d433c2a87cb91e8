package platform

import (
	"net"
	"testing"
	"time"

	"klatch/internal/testkit"
)

func TestPeerClosedIgnoresUnreadData(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := listener.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if _, err := client.Write([]byte("unread")); err != nil {
		t.Fatal(err)
	}
	if PeerClosed(server) {
		t.Error("PeerClosed(open connection) = true, want false")
	}
	client.Close()
	testkit.WaitFor(t, 10*time.Second, "PeerClosed after Close", func() bool { return PeerClosed(server) })
}
