package cluster

import (
	"errors"
	"io"
	"net"
	"testing"

	"go.uber.org/zap"
)

func listenOnLoopback(t *testing.T) *Socket {
	t.Helper()
	s, err := Listen("127.0.0.1:0", "", nil, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// dial opens a connection and writes the given bytes.
func dial(t *testing.T, s *Socket, begin ...byte) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", s.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if _, err := conn.Write(begin); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestListenRejectsInvalidAddresses(t *testing.T) {
	for _, tt := range []struct {
		bind, advertise string
		want            error
	}{
		{"localhost:7946", "", ErrInvalid},
		{"127.0.0.1:0", "node-1:7946", ErrAdvertise},
		{"127.0.0.1:0", "0.0.0.0:7946", ErrAdvertise},
	} {
		if _, err := Listen(tt.bind, tt.advertise, nil, zap.NewNop()); !errors.Is(err, tt.want) {
			t.Errorf("Listen(%q, %q) = %v, want %v", tt.bind, tt.advertise, err, tt.want)
		}
	}
}

func TestSocketAcceptsTLSWithoutCluster(t *testing.T) {
	s := listenOnLoopback(t)
	dial(t, s) // an idle connection must not block the next one
	dial(t, s, tlsHandshake, 3, 1)
	conn, err := s.TLS().Accept()
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 3)
	if _, err := io.ReadFull(conn, got); err != nil || got[0] != tlsHandshake || got[1] != 3 || got[2] != 1 {
		t.Errorf("ReadFull() = %v, %v, want the three bytes sent", got, err)
	}

	a := startNode(t, "a", func(o *setup) { o.Socket = s })
	b := startNode(t, "b", nil)
	if joined, err := b.Join(t.Context(), a.address()); joined != 1 || err != nil {
		t.Errorf("Join() = %d, %v, want 1, nil", joined, err)
	}
	a.Cluster.Close()
	dial(t, s, tlsHandshake)
	if _, err := s.TLS().Accept(); err != nil {
		t.Errorf("the bus has closed the socket of the store: %v", err)
	}
}

func TestSocketEvictsOnlyUnauthenticatedConnections(t *testing.T) {
	s := listenOnLoopback(t)
	member, outsider := dial(t, s, tlsHandshake), dial(t, s, tlsHandshake)
	for range 2 {
		conn, err := s.TLS().Accept()
		if err != nil {
			t.Fatal(err)
		}
		if conn.RemoteAddr().String() == member.LocalAddr().String() {
			conn.(interface{ Proven() }).Proven()
			go func() { _, _ = io.Copy(conn, conn) }() // exits when the test closes its side
		}
	}
	for range maxUnproven {
		dial(t, s)
	}
	if _, err := outsider.Read(make([]byte, 1)); err == nil {
		t.Error("the oldest unauthenticated connection is still open")
	}
	reply := make([]byte, 2)
	if _, err := member.Write([]byte{1}); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(member, reply); err != nil {
		t.Errorf("the connection of a member is closed: %v", err)
	}
}

func TestSocketClosesUnwantedTLSConnections(t *testing.T) {
	a := startNode(t, "a", nil)
	conn, err := net.Dial("tcp", a.address())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte{tlsHandshake}); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("Read() = %v, want EOF", err)
	}
}
