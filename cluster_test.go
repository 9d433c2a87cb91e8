package klatch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/node"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
	"klatch/store/memory"
	_ "klatch/store/postgres"
)

// nodes starts a cluster of count nodes in this process.
func nodes(t testing.TB, count int) []*Node {
	t.Helper()
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	all := []*Node{open(t, Config{Store: store, Gossip: "127.0.0.1:0", Name: "n1"})}
	gossip := gossipAddress(all[0])
	for i := 1; i < count; i++ {
		all = append(all, open(t, Config{Store: store, Join: []string{gossip}, Name: fmt.Sprint("n", i+1)}))
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(members(node)) == count
		})
	}
	return all
}

// simulatedNodes is like nodes but uses a simulated network, and must be called in a synctest bubble. Tests that count
// loads need it: in real time, a node loads a value itself if the owner is slow to reply.
func simulatedNodes(t *testing.T, count int) []*Node {
	t.Helper()
	return simulatedNodesOn(t, "sqlite:"+filepath.Join(t.TempDir(), "klatch.db"), count)
}

func simulatedNodesOn(t *testing.T, store string, count int) []*Node {
	t.Helper()
	_, all := simulatedCluster(t, store, count)
	return all
}

func nodeOf(n *Node) *node.Node { return n.node.(*node.Node) }

// members returns the names of the ready nodes.
func members(n *Node) []string { return cluster.Ready(nodeOf(n).Peers()) }

// openOn is like Open, but the node gossips on a simulated network.
func openOn(transport *netsim.Transport, config Config) (*Node, error) {
	config.Application = "shop"
	settings, err := nodeConfig(&config)
	if err != nil {
		return nil, err
	}
	settings.Transport = transport
	return startNode(&config, settings)
}

// gossipAddress returns the address that peers use to join n.
func gossipAddress(n *Node) string { return nodeOf(n).Address("gossip") }

// storeOperations returns the number of store operations that n has made.
func storeOperations(n *Node) uint64 {
	var sum operationSum
	nodeOf(n).WriteMetrics(&sum)
	return uint64(sum)
}

// streams returns the number of peers to which n can send replicas.
func streams(n *Node) int {
	var gauge streamPeers
	nodeOf(n).WriteMetrics(&gauge)
	return gauge.peers
}

// streamPeers is a metrics.Writer that keeps klatch_replication_peers.
type streamPeers struct {
	operationSum
	peers int
}

func (s *streamPeers) Gauge(name, _ string, n float64, _ ...string) {
	if name == "klatch_replication_peers" {
		s.peers = int(n)
	}
}

// operationSum is a metrics.Writer that adds up klatch_store_operations_total.
type operationSum uint64

func (s *operationSum) Counter(name, _ string, n uint64, _ ...string) {
	if name == "klatch_store_operations_total" {
		*s += operationSum(n)
	}
}
func (*operationSum) Counters(string, string, string, metrics.Counts, ...string) {}
func (*operationSum) Seconds(string, string, time.Duration)                      {}
func (*operationSum) Gauge(string, string, float64, ...string)                   {}
func (*operationSum) Histogram(string, string, metrics.Distribution, ...string)  {}

// simulatedCluster starts count nodes on a simulated network, and must be called in a synctest bubble. Node i has the
// address netsim.Addr(i+1).
func simulatedCluster(t *testing.T, store string, count int) (*netsim.Network, []*Node) {
	t.Helper()
	return simulatedClusterWith(t, Config{Store: store}, count)
}

func simulatedClusterWith(t *testing.T, config Config, count int) (network *netsim.Network, all []*Node) {
	t.Helper()
	network = netsim.New(netsim.Options{Conditions: netsim.Conditions{Delay: 100 * time.Microsecond}})
	t.Cleanup(func() {
		for _, node := range all {
			if err := node.Close(); err != nil {
				t.Error(err)
			}
		}
		network.Close()
		time.Sleep(time.Minute) // memberlist does not wait for its goroutines
	})
	for i := 1; i <= count; i++ {
		all = append(all, openSimulated(t, network, config, i))
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(members(node)) == count
		})
	}
	return network, all
}

// openSimulated opens the node with the number i, which joins the first. The caller must close it.
func openSimulated(t *testing.T, network *netsim.Network, config Config, i int) *Node {
	t.Helper()
	transport, err := network.Transport(netsim.Addr(i))
	if err != nil {
		t.Fatal(err)
	}
	config.Name = fmt.Sprint("n", i)
	config.Gossip = transport.Addr().String()
	if i > 1 {
		config.Join = []string{netsim.Addr(1).String()}
	}
	node, err := openOn(transport, config)
	if err != nil {
		t.Fatal(err)
	}
	return node
}

// sharedStore is the driver for "shared:" URLs. All nodes use one store, each through its own fault-injecting link.
type sharedStore struct {
	records *memory.Store
	dir     string
	links   []storeLink // in the order of Open
}

var shared sharedStore

func init() { store.Register("shared", func(string) (store.Connector, error) { return &shared, nil }) }

func (s *sharedStore) String() string { return "shared:" }
func (s *sharedStore) Dir() string    { return s.dir }

func (s *sharedStore) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	link := storeLink{fake.NewStore(s.records)}
	s.links = append(s.links, link)
	return link, nil
}

// storeLink is one node's connection to the shared store, which outlives it.
type storeLink struct{ *fake.Store }

func (storeLink) Close() error { return nil }

// newSharedStore empties the shared store and returns its URL.
func newSharedStore(t *testing.T) (url string) {
	shared = sharedStore{records: memory.New(memory.Options{}), dir: t.TempDir()}
	return shared.String()
}

// lastStoreLink returns the connection of the node that opened the shared store last.
func lastStoreLink() *fake.Store { return shared.links[len(shared.links)-1].Store }

func TestOpenStreamsReplicasOnSQLite(t *testing.T) {
	for _, node := range nodes(t, 2) {
		testkit.WaitFor(t, 30*time.Second, "a stream to the peer", func() bool { return streams(node) == 1 })
	}
}

func TestOpenJoinsCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	first := open(t, Config{Gossip: "127.0.0.1:0"})
	second := open(t, Config{Join: []string{gossipAddress(first)}})
	for deadline := time.Now().Add(30 * time.Second); !first.Ready() ||
		!second.Ready(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the nodes to become ready")
		}
	}
	browser := newBrowser(t)
	expect(t, browser, counter(t, first), "1")
	expect(t, browser, counter(t, second), "2")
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
			return node.Ready() && len(members(node)) == len(all) && streams(node) == len(all)-1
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
		before := storeOperations(all[0])
		for range 500 {
			if _, err := prices[0].Get(ctx, "tea"); err != nil {
				t.Fatal(err)
			}
		}
		return storeOperations(all[0])-before < 10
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
	ctx, server := t.Context(), open(t, Config{})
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

	job := open(t, Config{})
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

func cacheRemoval(remove func(context.Context, *Cache[string, price]) error) removal {
	return func(t *testing.T, writer, reader *Node) (func(context.Context) error, func() bool) {
		var s source
		both := caches([]*Node{writer, reader}, &s, CacheOptions[string, price]{})
		return func(ctx context.Context) error { s.cents.Add(1); return remove(ctx, both[0]) },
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
	"Invalidate": cacheRemoval(func(ctx context.Context, c *Cache[string, price]) error {
		return c.Invalidate(ctx, "tea")
	}),
	"InvalidateTag": cacheRemoval(func(ctx context.Context, c *Cache[string, price]) error {
		return c.InvalidateTag(ctx, "acme")
	}),
	"InvalidateAll": cacheRemoval(func(ctx context.Context, c *Cache[string, price]) error {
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
					network, all := simulatedCluster(t, newSharedStore(t), 2)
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
		network, all := simulatedCluster(t, newSharedStore(t), 2)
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
		shared := newSharedStore(t)
		writer := open(t, Config{Store: shared, Name: "writer"})
		link := lastStoreLink()
		time.Sleep(time.Second)
		link.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		time.Sleep(20 * time.Second)
		reader := open(t, Config{Store: shared, Name: "reader"})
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
		ctx, all := t.Context(), simulatedNodesOn(t, newSharedStore(t), 2)
		var s source
		prices, db := caches(all, &s, CacheOptions[string, price]{}), lastStoreLink()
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

		s.cents.Store(2)
		change := func(s *session.Session) error { return s.Set("n", 2) }
		if _, err := all[0].Sessions().Update(ctx, created.ID(), session.LoadOptions{}, change); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		expect("before the rollback", 2)
		s.cents.Store(1)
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
