package klatch

import (
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/testkit/netsim"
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
