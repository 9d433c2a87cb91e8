package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/testkit"
)

func TestMain(m *testing.M) {
	// memberlist's goroutines linger after Shutdown returns.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

type Config = config.Config

// NewServers is set by servers_test.go.
var NewServers func() Servers

func valid() Config {
	cfg := config.Default()
	cfg.Name, cfg.Store, cfg.Cluster, cfg.DrainGrace = "n1", "memory:", "test", 0
	cfg.HTTP, cfg.Admin, cfg.App, cfg.Gossip = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Session.Idle, cfg.Near.MaxBytes, cfg.ClientMinRate = time.Minute, 1<<20, 0
	return cfg
}

func TestNodeServesDrainsAndLeaksNoGoroutine(t *testing.T) {
	config := valid()
	config.DrainGrace = time.Millisecond
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	ready := func() int {
		response, err := http.Get("http://" + n.Address("app") + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode
	}
	for deadline := time.Now().Add(10 * time.Second); ready() != http.StatusOK; { // waits for the store
		if time.Now().After(deadline) {
			t.Fatal("the node does not become ready")
		}
		time.Sleep(time.Millisecond)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Run(ctx); err != nil {
		t.Error(err)
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestStartFailureReleasesResources(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	free := testkit.ReserveAddress(t)
	foreign := filepath.Join(t.TempDir(), "foreign.db") // only opening it fails, after the ports have been bound
	if err := os.WriteFile(foreign, []byte("This text is not an SQLite database."), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, change := range map[string]func(*Config){
		"application port": func(c *Config) { c.App = taken.Addr().String() },
		"gossip port":      func(c *Config) { c.Gossip = taken.Addr().String() },
		"store":            func(c *Config) { c.Store = "sqlite:" + foreign },
	} {
		config := valid()
		config.HTTP = free
		change(&config)
		if n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop()); err == nil {
			t.Errorf("%s: the node started", name)
			n.Drain(false)
			_ = n.Run(t.Context())
		} else if name == "gossip port" && !strings.Contains(err.Error(), "--gossip") {
			t.Errorf("%v, want an error that names the setting", err)
		}
		again, err := net.Listen("tcp", config.HTTP)
		if err != nil {
			t.Errorf("%s: after the failure the HTTP port is still taken: %v", name, err)
			continue
		}
		again.Close()
	}
}

// This test takes lockTimeout, which is how long the stopping node lets the request wait.
func TestLeaseWaitersAreReleasedOnLeave(t *testing.T) {
	t.Parallel()
	n, err := Start(t.Context(), valid(), NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	s, err := n.Sessions().Create(t.Context(), sessiondb.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := n.sessions.AcquireForClient(t.Context(), s.ID(),
		locks.Options{TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	answered := make(chan error, 1)
	go func() {
		response, err := http.Post("http://"+n.Address("http")+"/v1/sessions/"+s.ID()+"/lock", "application/json",
			strings.NewReader(`{"wait":"1m"}`))
		if err == nil {
			response.Body.Close()
			if response.StatusCode != http.StatusLocked || response.Header.Get("Retry-After") == "" {
				err = fmt.Errorf("%s, Retry-After %q", response.Status, response.Header.Get("Retry-After"))
			}
		}
		answered <- err
	}()
	for n.sessions.Stats().LeaseWaits == 0 {
		time.Sleep(time.Millisecond)
	}
	n.Drain(false)
	if err := n.Run(t.Context()); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	if err := <-answered; err != nil {
		t.Errorf("waiting request got %v, want 423 with Retry-After", err)
	}
	http.DefaultClient.CloseIdleConnections()
}

func second[T any](_ T, err error) error { return err }

func TestNodeThatIsToldToLeaveSaysSo(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		n := s.start(nil, 1)[0]
		awaitState(t, n, "ready")
		n.Drain(true)
		<-n.Done()
		if ready, _ := n.Ready(); ready || !errors.Is(n.Err(), errToldToLeave) || n.Close() != nil {
			t.Errorf("Ready() = %t, Err() = %v, Close() = %v, want false, the reason, nil", ready, n.Err(), n.Close())
		}
	})
}

func TestCloseReportsNotReadyWhileRequestsFinish(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		n := s.start(nil, 1)[0]
		awaitState(t, n, "ready")
		slow := n.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }))
		go slow.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
		synctest.Wait()
		go n.Close()
		time.Sleep(time.Second / 2)
		if ready, _ := n.Ready(); ready || closed(n.Done()) {
			t.Errorf("during the request, ready = %t and stopped = %t, want neither", ready, closed(n.Done()))
		}
	})
}
