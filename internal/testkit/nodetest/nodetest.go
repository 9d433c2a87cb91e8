// Package nodetest opens nodes as a Go program does, alone or as a cluster.
package nodetest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch"
	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/session"
	"klatch/store"
	"klatch/store/memory"
)

// Nodes starts a cluster of count nodes in this process.
func Nodes(t testing.TB, count int) []*klatch.Node {
	t.Helper()
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	all := []*klatch.Node{Open(t, klatch.Config{Store: store, Gossip: "127.0.0.1:0", Name: "n1"})}
	gossip := GossipAddress(all[0])
	for i := 1; i < count; i++ {
		all = append(all, Open(t, klatch.Config{Store: store, Join: []string{gossip}, Name: fmt.Sprint("n", i+1)}))
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(Members(node)) == count
		})
	}
	return all
}

// SimulatedNodes is like Nodes but uses a simulated network, and must be called in a synctest bubble. Tests that count
// loads need it: in real time, a node loads a value itself if the owner is slow to reply.
func SimulatedNodes(t *testing.T, count int) []*klatch.Node {
	t.Helper()
	return SimulatedNodesOn(t, "sqlite:"+filepath.Join(t.TempDir(), "klatch.db"), count)
}

func SimulatedNodesOn(t *testing.T, store string, count int) []*klatch.Node {
	t.Helper()
	_, all := SimulatedCluster(t, store, count)
	return all
}

// Inner returns the node behind the public API.
func Inner(n *klatch.Node) *node.Node {
	return (*node.Node)(reflect.ValueOf(n).Elem().FieldByName("node").Elem().UnsafePointer())
}

// Members returns the names of the ready nodes.
func Members(n *klatch.Node) []string { return cluster.Ready(Inner(n).Peers()) }

// GossipAddress returns the address that peers use to join n.
func GossipAddress(n *klatch.Node) string { return Inner(n).Address("gossip") }

// StoreOperations returns the number of store operations that n has made.
func StoreOperations(n *klatch.Node) uint64 {
	var sum OperationSum
	Inner(n).WriteMetrics(&sum)
	return uint64(sum)
}

// Streams returns the number of peers to which n can send replicas.
func Streams(n *klatch.Node) int {
	var gauge streamPeers
	Inner(n).WriteMetrics(&gauge)
	return gauge.peers
}

// streamPeers is a metrics.Writer that keeps klatch_replication_peers.
type streamPeers struct {
	OperationSum
	peers int
}

func (s *streamPeers) Gauge(name, _ string, n float64, _ ...string) {
	if name == "klatch_replication_peers" {
		s.peers = int(n)
	}
}

// OperationSum is a metrics.Writer that adds up klatch_store_operations_total.
type OperationSum uint64

func (s *OperationSum) Counter(name, _ string, n uint64, _ ...string) {
	if name == "klatch_store_operations_total" {
		*s += OperationSum(n)
	}
}
func (*OperationSum) Counters(string, string, string, metrics.Counts, ...string) {}
func (*OperationSum) Seconds(string, string, time.Duration)                      {}
func (*OperationSum) Gauge(string, string, float64, ...string)                   {}
func (*OperationSum) Histogram(string, string, metrics.Distribution, ...string)  {}

// SimulatedCluster starts count nodes on a simulated network, and must be called in a synctest bubble. Node i has the
// address netsim.Addr(i+1).
func SimulatedCluster(t *testing.T, store string, count int) (*netsim.Network, []*klatch.Node) {
	t.Helper()
	return SimulatedClusterWith(t, klatch.Config{Store: store}, count)
}

func SimulatedClusterWith(t *testing.T, cfg klatch.Config, count int) (network *netsim.Network, all []*klatch.Node) {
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
		all = append(all, OpenSimulated(t, network, cfg, i))
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(Members(node)) == count
		})
	}
	return network, all
}

// OpenSimulated opens the node with the number i, which joins the first. Of cfg, it uses Store and Settings.
// The caller must close it.
func OpenSimulated(t *testing.T, network *netsim.Network, cfg klatch.Config, i int) *klatch.Node {
	t.Helper()
	transport, err := network.Transport(netsim.Addr(i))
	if err != nil {
		t.Fatal(err)
	}
	settings, err := node.ServersOf(nil).Schema().Build(func(c *config.Config) []error {
		c.Application, c.HTTP, c.Admin, c.DrainGrace, c.Memory = true, "", "", 0, 256<<20 // as in klatch.Open
		c.Name, c.Store, c.Gossip, c.Transport = fmt.Sprint("n", i), cfg.Store, transport.Addr().String(), transport
		if i > 1 {
			c.Join = []string{netsim.Addr(1).String()}
		}
		c.SessionsOf, err = rules.NewApplication("shop")
		return []error{err}
	}, cfg.Settings)
	if err != nil {
		t.Fatal(err)
	}
	started, err := node.Start(context.Background(), settings, node.ServersOf(nil), "", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	return node.Facade(started).(*klatch.Node)
}

// sharedStore is the driver for "shared:" URLs. All nodes use one store, each through its own fault-injecting link.
type sharedStore struct {
	Records *memory.Store
	dir     string
	Links   []StoreLink // in the order of Open
}

// Shared is the store of the last NewSharedStore.
var Shared sharedStore

func init() { store.Register("shared", func(string) (store.Connector, error) { return &Shared, nil }) }

func (s *sharedStore) String() string { return "shared:" }
func (s *sharedStore) Dir() string    { return s.dir }

func (s *sharedStore) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	link := StoreLink{fake.NewStore(s.Records)}
	s.Links = append(s.Links, link)
	return link, nil
}

// StoreLink is one node's connection to the shared store, which outlives it.
type StoreLink struct{ *fake.Store }

func (StoreLink) Close() error { return nil }

// NewSharedStore empties the shared store and returns its URL.
func NewSharedStore(t *testing.T) (url string) {
	Shared = sharedStore{Records: memory.New(memory.Options{}), dir: t.TempDir()}
	return Shared.String()
}

// LastStoreLink returns the connection of the node that opened the shared store last.
func LastStoreLink() *fake.Store { return Shared.Links[len(Shared.Links)-1].Store }

func Open(t testing.TB, cfg klatch.Config) *klatch.Node {
	t.Helper()
	cfg.Application = cmp.Or(cfg.Application, "default")
	node, err := klatch.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return node
}

// Counter serves the page of examples/counter from node.
func Counter(t *testing.T, node *klatch.Node) (url string) {
	t.Helper()
	server := httptest.NewServer(node.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, session.From(r).Add("visits", 1))
	})))
	t.Cleanup(server.Close)
	return server.URL
}

func NewBrowser(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Jar: jar}
}

func Expect(t *testing.T, browser *http.Client, url, want string) {
	t.Helper()
	response, err := browser.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); string(body) != want || err != nil {
		t.Errorf("got %q, %v, want %q", body, err, want)
	}
}
