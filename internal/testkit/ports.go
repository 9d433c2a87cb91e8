package testkit

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"klatch/internal/listener/reserve"
)

// ReserveAddress returns a loopback address whose TCP and UDP port belongs to the test until it ends. The address
// refuses connections while no server listens on it.
//
// Use it for a child process, for a server that restarts at the same address, and for a server that is down. Any other
// server gets an open listener, or listens on port 0 and reports its address. Never close a listener on port 0 and then
// use its address: the kernel may have assigned the port to another test.
func ReserveAddress(t testing.TB) string {
	t.Helper()
	return reservePorts(t, 1).Address(0)
}

// ReservePorts is like [ReserveAddress] for count consecutive ports on 127.0.0.1. It returns the first.
func ReservePorts(t testing.TB, count int) int {
	t.Helper()
	return reservePorts(t, count).First
}

// StoppableServer is like [httptest.NewServer] on a reserved address. If the test closes the server, its URL refuses
// connections until the test ends. Otherwise the server is closed when the test ends.
func StoppableServer(t testing.TB, handler http.Handler) *httptest.Server {
	t.Helper()
	listener, err := net.Listen("tcp", ReserveAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	return server
}

func reservePorts(t testing.TB, count int) *reserve.Range {
	t.Helper()
	ports, err := reserve.Ports(count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ports.Release)
	return ports
}
