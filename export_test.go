package klatch

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/store"
	"klatch/store/memory"
)

// Members returns the names of the ready nodes.
func Members(n *Node) []string { return cluster.Ready(n.node().Peers()) }

// OpenOn is like Open, but the node gossips on a simulated network.
func OpenOn(transport *netsim.Transport, config Config) (*Node, error) {
	settings, err := config.node()
	if err != nil {
		return nil, err
	}
	settings.Transport = transport
	return config.start(settings)
}

// GossipAddress returns the address that peers use to join n.
func GossipAddress(n *Node) string { return n.node().Address("gossip") }

// StoreOperations returns the number of store operations that n has made.
func StoreOperations(n *Node) uint64 {
	var sum operationSum
	n.node().WriteMetrics(&sum)
	return uint64(sum)
}

// Streams returns the number of peers to which n can send replicas.
func Streams(n *Node) int {
	var gauge streamPeers
	n.node().WriteMetrics(&gauge)
	return gauge.peers
}

// streamPeers is a metrics.Writer that keeps klatch_stream_peers.
type streamPeers struct {
	operationSum
	peers int
}

func (s *streamPeers) Gauge(name, _ string, n float64, _ ...string) {
	if name == "klatch_stream_peers" {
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

// SimulatedCluster starts count nodes on a simulated network, and must be called in a synctest bubble. Node i has the
// address netsim.Addr(i+1).
func SimulatedCluster(t *testing.T, store string, count int) (network *netsim.Network, all []*Node) {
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
		transport, err := network.Transport(netsim.Addr(i))
		if err != nil {
			t.Fatal(err)
		}
		config := Config{Store: store, Name: fmt.Sprint("n", i), Gossip: transport.Addr().String()}
		if i > 1 {
			config.Join = []string{netsim.Addr(1).String()}
		}
		node, err := OpenOn(transport, config)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, node)
	}
	for _, node := range all {
		testkit.WaitFor(t, 30*time.Second, "a ready node that knows all members", func() bool {
			return node.Ready() && len(Members(node)) == count
		})
	}
	return network, all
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

// SharedStore empties the shared store and returns its URL.
func SharedStore(t *testing.T) (url string) {
	shared = sharedStore{records: memory.New(memory.Options{}), dir: t.TempDir()}
	return shared.String()
}

// LastStoreLink returns the connection of the node that opened the shared store last.
func LastStoreLink() *fake.Store { return shared.links[len(shared.links)-1].Store }

func TestOpenExplainsInvalidConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, config := range map[string]Config{
		"copy the file":   {Join: []string{"192.0.2.1:7946"}},
		"a-z":             {Name: "My Program"},
		"\n  Idle":        {Name: "My Program", Idle: 1}, // the error lists both invalid fields
		"Join \"bar:x\"":  {Join: []string{"bar:x"}},
		"session.max-byt": {Settings: map[string]string{"session.max-byt": "4MiB"}},
		"sqlite:":         {Store: "redis://localhost"},
		"store/couchbase": {Store: "couchbase://app:hunter2@db1,db2/shop"}, // the error names the missing import
	} {
		node, err := Open(config)
		if err == nil {
			t.Errorf("Open(%+v) succeeded, want an error", config)
			_ = node.Close()
		} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open() = %v, want an error with %q and no password", err, want)
		}
	}
}

func TestSplitUser(t *testing.T) {
	for url, want := range map[string][3]string{
		"couchbase://app:hunter2@db1:1,db2/shop?scope=s": {"couchbase://db1:1,db2/shop?scope=s", "app", "hunter2"},
		"couchbase://app:p%40ss%2F@db1/shop":             {"couchbase://db1/shop", "app", "p@ss/"},
		"couchbase://db1,db2/shop":                       {"couchbase://db1,db2/shop"},
		"sqlite:data@home/klatch.db":                     {"sqlite:data@home/klatch.db"},
		"sqlite:///data/me@home/klatch.db":               {"sqlite:///data/me@home/klatch.db"},
	} {
		if rest, user, password := splitUser(url); [3]string{rest, user, string(password)} != want {
			t.Errorf("splitUser(%q) = %q, %q, %q, want %q", url, rest, user, string(password), want)
		}
	}
}
