// Package embedding tests whole clusters of Go programs that embed their nodes.
package embedding

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/nodetest"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
	_ "klatch/store/postgres"
)

func TestOpenStreamsReplicasOnSQLite(t *testing.T) {
	for _, node := range nodetest.Nodes(t, 2) {
		testkit.WaitFor(t, 30*time.Second, "a stream to the peer", func() bool { return nodetest.Streams(node) == 1 })
	}
}

func TestOpenJoinsCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	first := nodetest.Open(t, Config{Gossip: "127.0.0.1:0"})
	second := nodetest.Open(t, Config{Join: []string{nodetest.GossipAddress(first)}})
	for deadline := time.Now().Add(30 * time.Second); !first.Ready() ||
		!second.Ready(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the nodes to become ready")
		}
	}
	browser := nodetest.NewBrowser(t)
	nodetest.Expect(t, browser, nodetest.Counter(t, first), "1")
	nodetest.Expect(t, browser, nodetest.Counter(t, second), "2")
}

// Three programs start at once on an empty database, with nothing but its URL.
func TestOpenFormsAClusterFromOneURL(t *testing.T) {
	pgtest.Require(t)
	server, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
	url, user, err := server.Database()
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	config := Config{Application: "shop", Store: url + "&user=" + user}
	all := make([]*Node, 3)
	var opening sync.WaitGroup
	for i := range all {
		opening.Go(func() {
			var err error
			if all[i], err = Open(config); err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = all[i].Close() })
		})
	}
	if opening.Wait(); t.Failed() {
		return
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members, and has streams to them", func() bool {
			return node.Ready() && len(nodetest.Members(node)) == len(all) && nodetest.Streams(node) == len(all)-1
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	var cents atomic.Int64
	var prices []*Cache[string, int64]
	for _, node := range all {
		load := func(context.Context, string) (int64, error) { return cents.Load(), nil }
		prices = append(prices, NewCache(node, "prices", load, CacheOptions[string, int64]{}))
	}
	// A busy machine can delay heartbeats, which sends reads to the store for a moment.
	testkit.WaitFor(t, 30*time.Second, "500 cache hits with fewer than 10 store reads", func() bool {
		before := nodetest.StoreOperations(all[0])
		for range 500 {
			if _, err := prices[0].Get(ctx, "tea"); err != nil {
				t.Fatal(err)
			}
		}
		return nodetest.StoreOperations(all[0])-before < 10
	})
	for _, writer := range prices {
		want := cents.Add(1)
		testkit.Eventually(t, 30*time.Second, func() error { return writer.Invalidate(ctx, "tea") })
		for i, reader := range prices {
			if got, err := reader.Get(ctx, "tea"); got != want || err != nil {
				t.Errorf("Get() on node %d after Invalidate = %d, %v, want %d", i, got, err, want)
			}
		}
	}

	s, _, err := all[0].Sessions().Create(ctx, session.Draft{User: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	events, err := all[1].Events(ctx, "session:"+s.ID())
	if err != nil {
		t.Fatal(err)
	}
	if err := all[2].Sessions().Delete(ctx, s.ID()); err != nil {
		t.Fatal(err)
	}
	for event := range events {
		if event.Cause == "destroyed" || event.Cause == "reset" {
			break
		}
	}
	if ctx.Err() != nil {
		t.Error("a subscriber missed the logout on another node")
	}
	if files, err := os.ReadDir("."); len(files) > 0 || err != nil {
		t.Errorf("the working directory has %v, %v, want no files", files, err)
	}

	// docs/operations/security.md has this condition.
	const count = "SELECT count(*) FROM klatch.records WHERE key = 'default/n/#secrets'"
	if rows, err := server.Exec(user, count); rows != "1" || err != nil {
		t.Errorf("%s = %q, %v, want 1", count, rows, err)
	}
}

func TestShortLivedProgramRevokesSessionsOfARunningOne(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, server := t.Context(), nodetest.Open(t, Config{})
	var price atomic.Int64
	prices := func(node *Node) *Cache[string, int64] {
		load := func(context.Context, string) (int64, error) { return price.Load(), nil }
		return NewCache(node, "prices", load, CacheOptions[string, int64]{})
	}
	cache := prices(server)
	login, _, err := server.Sessions().Create(ctx, session.Draft{User: "alice"})
	if _, loadErr := cache.Get(ctx, "tea"); err != nil || loadErr != nil {
		t.Fatal(err, loadErr)
	}

	job := nodetest.Open(t, Config{})
	price.Store(2)
	var changing sync.WaitGroup // each call waits out the staleness bound
	var revokeErr, invalidateErr error
	changing.Go(func() { revokeErr = job.Sessions().LogoutUser(ctx, "alice") })
	changing.Go(func() { invalidateErr = prices(job).Invalidate(ctx, "tea") })
	changing.Wait()
	if err := errors.Join(revokeErr, invalidateErr, job.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = server.Sessions().Load(ctx, login.ID(), session.LoadOptions{})
	if got, _ := cache.Get(ctx, "tea"); !errors.Is(err, session.ErrNotFound) || got != 2 {
		t.Fatalf("Load() = %v and Get() = %d, want ErrNotFound and 2", err, got)
	}
}

// removal caches something on reader. It returns a function that removes it through writer, and one that reports
// whether reader still serves it.
type removal func(t *testing.T, writer, reader *Node) (remove func(context.Context) error, served func() bool)

func cacheRemoval(remove func(context.Context, *Cache[string, nodetest.Price]) error) removal {
	return func(t *testing.T, writer, reader *Node) (func(context.Context) error, func() bool) {
		var s nodetest.Source
		both := nodetest.Caches([]*Node{writer, reader}, &s, CacheOptions[string, nodetest.Price]{})
		return func(ctx context.Context) error { s.Cents.Add(1); return remove(ctx, both[0]) },
			func() bool { got, err := both[1].Get(t.Context(), "tea"); return err == nil && got.Cents == 0 }
	}
}

func sessionRemoval(remove func(ctx context.Context, m *session.Manager, id string) error) removal {
	return func(t *testing.T, writer, reader *Node) (func(context.Context) error, func() bool) {
		s, _, err := reader.Sessions().Create(t.Context(), session.Draft{User: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		return func(ctx context.Context) error { return remove(ctx, writer.Sessions(), s.ID()) }, func() bool {
			_, err := reader.Sessions().Load(t.Context(), s.ID(), session.LoadOptions{})
			return err == nil
		}
	}
}

var removals = map[string]removal{
	"Invalidate": cacheRemoval(func(ctx context.Context, c *Cache[string, nodetest.Price]) error {
		return c.Invalidate(ctx, "tea")
	}),
	"InvalidateTag": cacheRemoval(func(ctx context.Context, c *Cache[string, nodetest.Price]) error {
		return c.InvalidateTag(ctx, "acme")
	}),
	"InvalidateAll": cacheRemoval(func(ctx context.Context, c *Cache[string, nodetest.Price]) error {
		return c.InvalidateAll(ctx)
	}),
	"Sessions.Delete": sessionRemoval(func(ctx context.Context, m *session.Manager, id string) error {
		return m.Delete(ctx, id)
	}),
	"LogoutUser": sessionRemoval(func(ctx context.Context, m *session.Manager, _ string) error {
		return m.LogoutUser(ctx, "ann")
	}),
	"Documents.Delete": func(t *testing.T, writer, reader *Node) (func(context.Context) error, func() bool) {
		if err := reader.Documents().Put(t.Context(), "tea", &Document{}); err != nil {
			t.Fatal(err)
		}
		return func(ctx context.Context) error { return writer.Documents().Delete(ctx, "tea") },
			func() bool { _, err := reader.Documents().Get(t.Context(), "tea"); return err == nil }
	},
}

func TestRemovalWaitsOutAnUnreachableNode(t *testing.T) {
	writer, reader := netsim.Addr(1), netsim.Addr(2)
	for fault, inject := range map[string]func(*netsim.Network){
		"crash":     func(n *netsim.Network) { n.Crash(reader) },
		"pause":     func(n *netsim.Network) { n.Freeze(reader) },
		"partition": func(n *netsim.Network) { n.Cut(writer, reader); n.Cut(reader, writer) },
		"one way":   func(n *netsim.Network) { n.Cut(writer, reader) },
	} {
		for name, prepare := range removals {
			t.Run(fault+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network, all := nodetest.SimulatedCluster(t, nodetest.NewSharedStore(t), 2)
					remove, served := prepare(t, all[0], all[1])
					if !served() {
						t.Fatal("not served before the removal")
					}
					inject(network)
					began := time.Now()
					err := remove(t.Context())
					if took := time.Since(began); err != nil || took > cluster.MaxLag+2*time.Second || served() {
						t.Errorf("got %v after %v, served = %v, want nil and false", err, took, served())
					}
				})
			})
		}
	}
}

func TestInvalidateReturnsWhenItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, all := nodetest.SimulatedCluster(t, nodetest.NewSharedStore(t), 2)
		remove, _ := removals["InvalidateAll"](t, all[0], all[1])
		network.Freeze(netsim.Addr(2))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if err := remove(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "n2") {
			t.Errorf("InvalidateAll() = %v, want DeadlineExceeded and the name n2", err)
		}
	})
}

// The reader starts while the writer's record has expired, so neither knows the other.
func TestRemovalWaitsAfterTheWriterWasCountedAsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := nodetest.NewSharedStore(t)
		writer := nodetest.Open(t, Config{Store: shared, Name: "writer"})
		link := nodetest.LastStoreLink()
		time.Sleep(time.Second)
		link.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		time.Sleep(20 * time.Second)
		reader := nodetest.Open(t, Config{Store: shared, Name: "reader"})
		time.Sleep(1100 * time.Millisecond)
		remove, served := removals["InvalidateAll"](t, writer, reader)
		if !served() {
			t.Fatal("not served before the removal")
		}
		link.Inject(fake.Get|fake.Put, nil)
		testkit.WaitFor(t, 30*time.Second, "an invalidation", func() bool { return remove(t.Context()) == nil })
		if served() {
			t.Error("the old value is served after InvalidateAll returned nil")
		}
	})
}

// The nodes are not notified of the rollback. They must detect it and drop what they have cached since.
func TestNodesConvergeWithinThreeSecondsOfARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, all := t.Context(), nodetest.SimulatedNodesOn(t, nodetest.NewSharedStore(t), 2)
		var s nodetest.Source
		prices, db := nodetest.Caches(all, &s, CacheOptions[string, nodetest.Price]{}), nodetest.LastStoreLink()
		created, _, err := all[0].Sessions().Create(ctx, session.Draft{Values: map[string]any{"n": 1}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		backup := map[proto.Key][]byte{}
		save := func(key proto.Key, value []byte, _ time.Time) error { backup[key] = value; return nil }
		if err := db.Snapshot(ctx, save); err != nil {
			t.Fatal(err)
		}
		expect := func(when string, want int) {
			for i, node := range all {
				loaded, err := node.Sessions().Load(ctx, created.ID(), session.LoadOptions{Passive: true})
				if err != nil {
					t.Fatalf("Load() on node %d %s = %v, want nil", i, when, err)
				}
				n, _ := session.Get[int](loaded, "n")
				if tea, err := prices[i].Get(ctx, "tea"); n != want || tea.Cents != want || err != nil {
					t.Errorf("node %d %s: n = %d, price = %d, %v, want both %d", i, when, n, tea.Cents, err, want)
				}
			}
		}

		s.Cents.Store(2)
		change := func(s *session.Session) error { return s.Set("n", 2) }
		if _, err := all[0].Sessions().Update(ctx, created.ID(), session.LoadOptions{}, change); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		expect("before the rollback", 2)
		s.Cents.Store(1)
		expect("from its caches", 2)

		for key, value := range backup {
			if _, err := db.Put(ctx, key, value, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(cluster.MaxLag)
		expect("after the rollback", 1)
	})
}
