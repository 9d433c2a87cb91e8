package remote

import (
	"net"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/sys/secret"
	"klatch/store"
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
		peering := &store.Peering{Seeds: []string{address}, Secrets: func() []secret.Secret { return secrets }}
		c := NewClient(t.TempDir(), peering, store.OpenOptions{Logger: zap.NewNop()})
		if voters, _ := c.Find(t.Context()); len(voters) != want {
			t.Errorf("voters = %v, want %d", voters, want)
		}
		c.Network.Close()
		c.Close()
	}
}
