package node

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/document"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	_ "klatch/store/postgres"
)

// replicatedPostgres is a primary with a standby, and two nodes that use them.
type replicatedPostgres struct {
	primary, standby *pgtest.Server
	nodes            []*Node
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startReplicatedPostgres(t *testing.T) (p replicatedPostgres) {
	t.Helper()
	pgtest.Require(t)
	var err error
	p.primary, err = pgtest.Start()
	noError(t, err)
	t.Cleanup(p.primary.Close)
	_, user, err := p.primary.Database()
	noError(t, err)
	p.standby, err = p.primary.Standby()
	noError(t, err)
	t.Cleanup(p.standby.Close)
	config := valid()
	config.Store, config.StoreUser = pgtest.URL(user, p.primary, p.standby), user
	config.SecretFile = filepath.Join(t.TempDir(), "secret")
	_, err = secret.File(config.SecretFile).Make()
	noError(t, err)
	p.nodes = startPair(t, config)
	return p
}

// startPair starts a two-node cluster and waits until it is ready.
func startPair(t *testing.T, config Config) (nodes []*Node) {
	t.Helper()
	for _, config.Name = range []string{"n1", "n2"} {
		n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
		noError(t, err)
		t.Cleanup(func() { _ = n.Close() })
		awaitState(t, n, "ready")
		nodes, config.Join = append(nodes, n), []string{n.cluster.Address()}
	}
	return nodes
}

func setCart(ctx context.Context, n *Node, id, value string) error {
	_, err := n.Sessions().Update(ctx, id, sessiondb.LoadOptions{}, sessiondb.Request{},
		func(s *sessiondb.Session) error {
			s.Set("cart", sessiondb.Value{Data: []byte(value)})
			return nil
		})
	return err
}

// With the standby stopped, this test cancels every replication wait, which makes the writes visible. Each kind of
// write is sent to one node and immediately retried on the other; neither may acknowledge it.
func TestNodeAcknowledgesNothingWithoutStandby(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	p := startReplicatedPostgres(t)
	create := func() *sessiondb.Session {
		s, err := p.nodes[0].Sessions().Create(t.Context(), sessiondb.Draft{})
		noError(t, err)
		return s
	}
	saved, deleted, locked := create(), create(), create()
	writes := map[string]func(ctx context.Context, n *Node) error{
		"save": func(ctx context.Context, n *Node) error { return setCart(ctx, n, saved.ID(), "new") },
		"logout": func(ctx context.Context, n *Node) error {
			_, err := n.Sessions().Delete(ctx, deleted.ID())
			return err
		},
		"lock": func(ctx context.Context, n *Node) error {
			_, err := n.Sessions().Acquire(ctx, locked.ID(), locks.Options{})
			return err
		},
		"document": func(ctx context.Context, n *Node) error {
			_, _, err := n.Documents().Put(ctx, "d", document.Draft{}, document.Condition{})
			return err
		},
		"tenant": func(ctx context.Context, n *Node) error {
			_, err := n.tenants.Put(ctx, tenant.Condition{}, tenant.Draft{Name: "shop"})
			return err
		},
		"purge": func(ctx context.Context, n *Node) error {
			_, err := n.purges.Purge(ctx, proto.DefaultTenant, "tag")
			return err
		},
		"Idempotency-Key": func(ctx context.Context, n *Node) error {
			target := "http://" + n.Address("http") + "/v1/documents/once"
			r, err := http.NewRequestWithContext(ctx, http.MethodPut, target, strings.NewReader("1"))
			if err != nil {
				return err
			}
			r.Header.Set("Idempotency-Key", `"k"`)
			r.Close = true
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode >= http.StatusBadRequest {
				return errors.New(response.Status)
			}
			return nil
		},
	}
	noError(t, p.primary.Synchronous())
	p.standby.Stop()

	var clients, administrator sync.WaitGroup
	cancelling, stop := context.WithCancel(t.Context())
	administrator.Go(func() {
		for cancelling.Err() == nil {
			_, _ = p.primary.Exec("postgres", "SELECT pg_sleep(0.05); SELECT pg_cancel_backend(pid) FROM "+
				"pg_stat_activity WHERE wait_event = 'SyncRep'")
		}
	})
	for name, write := range writes {
		clients.Go(func() {
			for _, n := range p.nodes {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if err := write(ctx, n); err == nil {
					t.Errorf("%s on %s = nil, want an error while no standby has it", name, n.Name())
				}
				cancel()
			}
		})
	}
	clients.Wait()
	stop()
	administrator.Wait()
	awaitProblem(t, p.nodes[0], health.StandbyMissing, true)

	noError(t, p.standby.Restart())
	awaitProblem(t, p.nodes[0], health.StandbyMissing, false)
	delete(writes, "lock") // the other node may hold it
	for name, write := range writes {
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
			if err := write(t.Context(), p.nodes[0]); err == nil {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("%s with the standby = %v, want nil", name, err)
			}
		}
	}
}
