package reserve

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
)

func mustReserve(t *testing.T, count int) *Range {
	t.Helper()
	r, err := Ports(count)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Release)
	return r
}

// binders bind an address as a server does.
var binders = map[string]func(address string) (io.Closer, error){
	"tcp": func(address string) (io.Closer, error) { return net.Listen("tcp", address) },
	"udp": func(address string) (io.Closer, error) { return net.ListenPacket("udp", address) },
}

func TestPortsRefuseConnectionsAndCanBeBoundRepeatedly(t *testing.T) {
	r := mustReserve(t, 3)
	for i := range 6 {
		address := r.Address(i % 3)
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial(%s) = %v, want ECONNREFUSED", address, err)
		}
		for network, listen := range binders {
			server, err := listen(address)
			if err != nil {
				t.Fatalf("bind %s %s = %v, want no error", network, address, err)
			}
			server.Close()
		}
	}
}

func TestPortsSkipsReservedPorts(t *testing.T) {
	held := mustReserve(t, 3)
	walked.Add(poolSize - 1) // the next candidate is held.First
	if got := mustReserve(t, 1).First; got >= held.First && got < held.First+3 {
		t.Errorf("Ports(1) = %d, want a port outside the reservation %d to %d", got, held.First, held.First+2)
	}
}

func TestPortsSkipsPortsOfOtherPrograms(t *testing.T) {
	for network, listen := range binders {
		used := mustReserve(t, 1)
		server, err := listen(used.Address(0))
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		used.Release()
		walked.Add(poolSize - 1) // the next candidate is used.First
		if got := mustReserve(t, 1).First; got == used.First {
			t.Errorf("Ports(1) = %d, want a port that is not bound for %s", got, network)
		}
	}
}

func TestPortsRejectsInvalidCount(t *testing.T) {
	for _, count := range []int{-1, 0, poolSize + 1} {
		if r, err := Ports(count); err == nil {
			t.Errorf("Ports(%d) = %d, want an error", count, r.First)
		}
	}
}
