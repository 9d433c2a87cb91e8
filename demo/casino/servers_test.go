package casino

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/internal/testkit"
)

// TestMain runs the tests or, in a subprocess, a casino server.
func TestMain(m *testing.M) {
	if config := os.Getenv("CASINO_SERVER"); config != "" {
		log.Fatal(serve(strings.Fields(config)))
	}
	os.Exit(m.Run())
}

// serve runs a server until stdin is closed, so that it never outlives the test.
func serve(config []string) error {
	store, memory, address, gossip := config[0], config[1], config[2], config[3]
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	node, err := klatch.Open(klatch.Config{
		Application: "default",
		Store:       store, Gossip: gossip, Join: config[4:], Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	c := New(node)
	if memory == "apart" {
		c.once = rememberApart(node)
	} else {
		c.once = func(ctx context.Context, key string, change func(*klatch.Tx) error) error {
			err := node.Once(ctx, key, change)
			dieOnceIn(1000)
			return err
		}
	}
	return http.ListenAndServe(address, c.Handler())
}

// dieOnceIn exits the process with probability 1/n. It is called at the worst moment, after an operation is applied but
// before it is acknowledged.
func dieOnceIn(n int) {
	if rand.IntN(n) == 0 {
		os.Exit(0)
	}
}

// rememberApart is a broken node.Once that writes the idempotency record separately, after the change.
func rememberApart(node *klatch.Node) func(context.Context, string, func(*klatch.Tx) error) error {
	return func(ctx context.Context, key string, change func(*klatch.Tx) error) error {
		documents := node.Documents()
		if _, err := documents.Get(ctx, "apart "+key); !errors.Is(err, klatch.ErrNotFound) {
			return err
		}
		if err := documents.Transact(ctx, change); err != nil {
			return err
		}
		dieOnceIn(100)
		return documents.Put(ctx, "apart "+key, &klatch.Document{})
	}
}

// servers manages the three server processes that run the casino.
type servers struct {
	addresses [3]string
	processes [3]atomic.Pointer[os.Process]
	deaths    atomic.Int64
}

// startServers starts the servers and restarts any that exit. memory selects whether the idempotency record is written
// "together" with the change or "apart" from it.
func startServers(t *testing.T, memory string) *servers {
	t.Helper()
	s, directory := &servers{}, t.TempDir()
	var gossip []string
	for i := range s.addresses {
		s.addresses[i] = testkit.ReserveAddress(t)
		gossip = append(gossip, testkit.ReserveAddress(t))
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait) // t.Context is canceled before cleanups run
	for i, address := range s.addresses {
		config := []string{"sqlite:" + directory + "/klatch.db", memory, address, gossip[i]}
		others := slices.Delete(slices.Clone(gossip), i, i+1)
		if i > 0 {
			config = append(config, others...)
		}
		running.Go(func() {
			for t.Context().Err() == nil {
				if err := s.run(t.Context(), i, config); err != nil {
					t.Errorf("server %d: %v", i, err)
					return
				}
				config = append(config[:4:4], others...)
			}
		})
		// Start the servers one at a time, because the first one creates the cluster secret.
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
			if _, err := call[Chips](address, "chips", arguments{}); err == nil {
				break
			} else if time.Now().After(deadline) {
				t.Fatal(err)
			}
		}
	}
	return s
}

// run runs server i until it exits. It returns an error if the server failed rather than being killed.
func (s *servers) run(ctx context.Context, i int, config []string) error {
	process := exec.CommandContext(ctx, os.Args[0])
	process.Env = append(os.Environ(), "CASINO_SERVER="+strings.Join(config, " "))
	process.Stderr = os.Stderr
	if _, err := process.StdinPipe(); err != nil {
		return err
	}
	if err := process.Start(); err != nil {
		return err
	}
	s.processes[i].Store(process.Process)
	err := process.Wait()
	s.deaths.Add(1)
	if process.ProcessState.Exited() {
		return err
	}
	return nil // it was killed
}
