package backlog

import (
	"io"
	"net"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// connect returns both ends of a connection on which the client has sent request.
func connect(t *testing.T, request string) (client, server net.Conn) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if client, err = net.Dial("tcp", socket.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if _, err := io.WriteString(client, request); err != nil {
		t.Fatal(err)
	}
	if server, err = SkipAbandoned(socket).Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

func TestDiscardOnlyAbandonedConnections(t *testing.T) {
	logoutClient, logout := connect(t, "DELETE /")
	logoutClient.Close()
	client, save := connect(t, "PATCH /")
	if canDiscard(save, 0) {
		t.Error("canDiscard() = true while the client waits, want false")
	}
	client.Close()
	testkit.WaitFor(t, time.Minute, "the connection to count as abandoned", func() bool { return canDiscard(save, 0) })
	if canDiscard(save, time.Hour) {
		t.Error("canDiscard() = true for a recent request, want false")
	}
	if canDiscard(logout, 0) {
		t.Error("canDiscard() = true for a logout, want false")
	}
	if got, err := io.ReadAll(logout); string(got) != "DELETE /" {
		t.Errorf("read %q, %v, want the whole request", got, err)
	}
}
