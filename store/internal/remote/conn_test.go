package remote

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedding"
)

// maxWait is how long a test repeats Find, which skips a server that has not replied within StateTimeout.
const maxWait = 30 * time.Second

func TestOpenClientRefusesMisconfiguration(t *testing.T) {
	for entry, want := range map[string]string{
		"etcd": "holds data", "etcd.recovering": "holds data", "founds-cluster": "holds data", "other": "--join",
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, entry), 0o700); err != nil {
			t.Fatal(err)
		}
		_, err := OpenClient(t.Context(), dir, &embedding.Peering{}, store.OpenOptions{})
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), optIn) {
			t.Errorf("directory with %s: got %v, want ErrInvalid with %q and %q", entry, err, want, optIn)
		}
	}
}

// The seeds name only the first server. It is replaced between two searches, so it never names its successor.
func TestClientFindsReplacedServers(t *testing.T) {
	secrets := []secret.Secret{secret.New()}
	serve := func(id uint64) (address string, stop func()) {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		address = socket.Addr().String()
		return address, Listen(socket, func() []secret.Secret { return secrets }, func() State {
			return State{Member: id, Leader: id, Peers: []Peer{{ID: id, Address: address}}}
		}).Close
	}
	blue, stopBlue := serve(1)
	green, stopGreen := serve(2)
	defer stopGreen()
	var gossiped []string
	dir, peering := t.TempDir(), &embedding.Peering{
		Listener: &net.TCPListener{}, Seeds: []string{blue},
		Secrets: func() []secret.Secret { return secrets }, Gossiped: func() []string { return gossiped },
	}
	start := func() *Client {
		c := NewClient(dir, peering, store.OpenOptions{Logger: zap.NewNop()})
		t.Cleanup(func() { c.Network.Close(); c.Close() })
		return c
	}
	find := func(c *Client, when, want string) {
		t.Helper()
		testkit.Eventually(t, maxWait, func() error {
			voters, newest := c.Find(t.Context())
			if len(voters) == 0 {
				return fmt.Errorf("%s: no voters, want %s", when, want)
			}
			if !slices.Equal(voters, []string{want}) {
				t.Fatalf("%s: voters = %v, want %s", when, voters, want)
			}
			c.Learn(newest.Peers)
			return nil
		})
	}
	client := start()
	find(client, "at the start", blue)
	stopBlue()
	gossiped = []string{green}
	find(client, "after the replacement", green)
	gossiped = nil
	find(start(), "after a restart", green)
}

func TestErrorsNameTheCause(t *testing.T) {
	ours, theirs := []secret.Secret{secret.New()}, []secret.Secret{secret.New()}
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer Listen(socket, func() []secret.Secret { return theirs }, func() State { return State{} }).Close()
	for seed, want := range map[string]string{"127.0.0.1:1": "connection refused", socket.Addr().String(): "secret"} {
		peering := &embedding.Peering{Seeds: []string{seed}, Secrets: func() []secret.Secret { return ours }}
		c := NewClient(t.TempDir(), peering, store.OpenOptions{Logger: zap.NewNop()})
		t.Cleanup(func() { c.Network.Close(); c.Close() })
		testkit.Eventually(t, maxWait, func() error {
			c.Find(t.Context())
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := c.Get(ctx, proto.NewKey("t", proto.KindDocument, "a"))
			cancel()
			if !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), want) {
				return fmt.Errorf("seed %s: Get() = %v, want ErrUnavailable naming %q", seed, err, want)
			}
			return nil
		})
	}
}
