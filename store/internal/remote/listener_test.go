package remote

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc"

	"klatch/internal/listener/connqueue"
	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedding"
)

// The cluster secret is the only credential of the embedded store.
func TestListenerServesOnlyHoldersOfTheSecret(t *testing.T) {
	ours := []secret.Secret{secret.New()}
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := socket.Addr().String()
	defer Listen(socket, func() []secret.Secret { return ours }, func() State {
		return State{Member: 1, Leader: 1, Peers: []Peer{{ID: 1, Address: address}}}
	}).Close()
	// The unauthenticated client trusts the server, but presents a certificate from its own secret.
	for want, secrets := range [][]secret.Secret{{secret.New(), ours[0]}, ours} {
		peering := &embedding.Peering{Seeds: []string{address}, Secrets: func() []secret.Secret { return secrets }}
		c := NewClient(t.TempDir(), peering, store.OpenOptions{Logger: zap.NewNop()})
		var voters []string
		testkit.WaitFor(t, maxWait, "a voter", func() bool {
			voters, _ = c.Find(t.Context())
			return len(voters) >= want
		})
		if len(voters) != want {
			t.Errorf("voters = %v, want %d", voters, want)
		}
		c.Network.Close()
		c.Close()
	}
}

// A connection must outlive a long response, such as a Raft stream, but not a long pause between requests.
func TestListenerClosesIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secrets := []secret.Secret{secret.New()}
		socket := connqueue.New(&net.TCPAddr{})
		l := Listen(socket, func() []secret.Secret { return secrets }, func() State { return State{} })
		defer l.Close()
		l.Serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(10 * idleTimeout):
			case <-r.Context().Done():
				t.Error("a request in progress was canceled")
			}
		}), grpc.NewServer())
		config, err := l.tls.config("http/1.1")
		if err != nil {
			t.Fatal(err)
		}
		client, server := net.Pipe()
		defer client.Close()
		socket.Give(t.Context(), server)
		conn := tls.Client(client, config)
		responses := bufio.NewReader(conn)
		for _, pause := range []time.Duration{0, idleTimeout / 2} {
			time.Sleep(pause)
			fmt.Fprint(conn, "GET /raft HTTP/1.1\r\nHost: peer\r\n\r\n")
			response, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatalf("request after a pause of %s: %v", pause, err)
			}
			response.Body.Close()
		}
		if err := conn.SetReadDeadline(time.Now().Add(2 * idleTimeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := responses.ReadByte(); !errors.Is(err, io.EOF) {
			t.Errorf("read from an idle connection = %v, want EOF", err)
		}
	})
}
