//go:build e2e && linux

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
)

const gossipPort = "7946"

// The helpers use the default HTTP client, so teach it to dial into network namespaces.
func init() {
	transport := http.DefaultTransport.(*http.Transport)
	transport.DialContext, transport.MaxIdleConnsPerHost = netns.Dial, 64
}

// network is a cluster whose nodes run in separate network namespaces, joined by a bridge. The bridge and the clients
// live in another namespace, the hub.
//
// Faults affect only the gossip port. Clients can always reach the nodes, and nodes can always reach the SQLite file.
// Embedded storage shares the gossip port, so faults affect it too.
type network struct {
	t         *testing.T
	hub       *netns.Bridge
	store     string
	held      bool // use embedded storage (cluster:)
	freezable bool // see setUp
	flags     []string
	nodes     []*netNode
	pause     time.Duration // think time of the clients started by count
}

// netNode is a node process in its own network namespace.
type netNode struct {
	*node
	network      *network
	space        *netns.Namespace
	host         int // last byte of the node's address
	dir          string
	incarnations int
}

// startNetwork starts n nodes on a shared SQLite file and waits until they are ready and in sync.
func startNetwork(t *testing.T, n int, flags ...string) *network {
	t.Helper()
	return setUp{storeDir: t.TempDir(), program: binary}.start(t, n, flags...)
}

// setUp holds the options for a network.
type setUp struct {
	storeDir  string // directory of the SQLite file
	held      bool   // use embedded storage
	freezable bool   // with held: put the data on loop devices
	program   string // initial klatch binary for all nodes
}

func (s setUp) start(t *testing.T, n int, flags ...string) *network {
	t.Helper()
	net := &network{
		t:         t,
		hub:       netns.NewBridge(t),
		store:     "sqlite:" + filepath.Join(s.storeDir, "klatch.db"),
		held:      s.held,
		freezable: s.freezable,
		flags:     flags,
		pause:     10 * time.Millisecond,
	}
	for i := range n {
		net.add(fmt.Sprintf("n%d", i+1))
	}
	for _, node := range net.nodes {
		node.program = s.program
		node.incarnation()
	}
	t.Cleanup(net.stop)
	net.waitWhole()
	return net
}

// add creates the namespace for another node, without starting it.
func (n *network) add(name string) {
	n.t.Helper()
	node := &netNode{
		node:    &node{t: n.t, name: name},
		network: n,
		space:   n.hub.Attach(n.t, name),
		dir:     n.t.TempDir(),
	}
	n.nodes = append(n.nodes, node)
	if n.held {
		node.bootstrapOrJoin()
	}
	node.move(len(n.nodes))
	// Faults are firewall rules in the gossip chain. They drop incoming packets, because dropping outgoing ones would
	// return an error to the sender, which a real network does not.
	node.space.Command(n.t, `table inet faults {
		chain gossip { }
		chain arrival {
			type filter hook input priority 0;
			meta l4proto { tcp, udp } th dport `+gossipPort+` jump gossip
			meta l4proto { tcp, udp } th sport `+gossipPort+` jump gossip
		}
	}`, "nft", "-f", "-")
}

// move assigns a new address to a stopped node.
func (n *netNode) move(host int) {
	n.t.Helper()
	n.host = host
	address := n.network.hub.Address(host)
	n.space.SetAddress(n.t, address)
	n.api, n.admin, n.app, n.gossip = address+":7070", address+":7071", address+":7072", address+":"+gossipPort
}

// incarnation starts the node's process.
func (n *netNode) incarnation() {
	n.t.Helper()
	n.incarnations++
	n.expectedToDie = false
	n.log = filepath.Join(n.dir, fmt.Sprintf("%s.%d.log", n.name, n.incarnations))
	var seeds []string
	for _, other := range n.network.nodes {
		seeds = append(seeds, other.gossip)
	}
	flags := append([]string{"--insecure=http,api"}, n.network.flags...)
	err := n.space.Do(func() error {
		store := n.network.store
		if n.network.held {
			store = "cluster:" + n.data()
		}
		n.start(strings.Join(seeds, ","), store, flags...)
		return nil
	})
	if err != nil {
		n.t.Fatal(err)
	}
}

// drain stops the node with SIGTERM and checks that it exits with code 0.
func (n *netNode) drain() {
	n.t.Helper()
	// Wait for the first log line, by which time the signal handler is installed.
	testkit.Eventually(n.t, maxWait, func() error {
		if log, err := os.ReadFile(n.log); err != nil || len(log) > 0 {
			return err
		}
		return fmt.Errorf("%s has not logged anything yet", n.name)
	})
	if err := n.process.Process.Signal(syscall.SIGTERM); err != nil {
		n.t.Fatal(err)
	}
	select {
	case <-n.ended:
	case <-time.After(maxWait):
		n.t.Fatalf("%s did not exit within %s after SIGTERM", n.name, maxWait)
	}
	if n.exit != nil {
		n.t.Errorf("%s exited with %v", n.name, n.exit)
	}
}

func (n *network) stop() {
	var all nodes
	for _, node := range n.nodes {
		all = append(all, node.node)
	}
	all.stop()
}

// whole returns nil if every node is ready, is in sync, and lists exactly this network's nodes at their current
// addresses. Otherwise it returns the first discrepancy.
func (n *network) whole() error {
	want := map[string]string{}
	for _, node := range n.nodes {
		want[node.name] = node.gossip
	}
	for _, node := range n.nodes {
		var cluster struct {
			Ready   bool
			Members []struct{ Name, State, Address string }
		}
		if err := getJSON("http://"+node.admin+"/v1/cluster", &cluster); err != nil {
			return err
		}
		right := len(cluster.Members) == len(want) && cluster.Ready
		for _, m := range cluster.Members {
			right = right && m.State == "ready" && want[m.Name] == m.Address
		}
		if !right {
			return fmt.Errorf("%s sees %+v, ready %v", node.name, cluster.Members, cluster.Ready)
		}
		if trusted, err := node.inSync(); err != nil || !trusted {
			return fmt.Errorf("%s is not in sync: %v", node.name, err)
		}
	}
	return nil
}

// waitWhole waits until whole returns nil and returns the elapsed time.
func (n *network) waitWhole() time.Duration {
	n.t.Helper()
	begin := time.Now()
	testkit.Eventually(n.t, maxWait, func() error { return n.whole() })
	return time.Since(begin)
}

// inSync reports whether the node is in sync, and so serves cache entries without revalidating them.
func (n *netNode) inSync() (bool, error) {
	value, err := n.gauge("klatch_bus_in_sync")
	return value == 1, err
}

// waitOutOfSync waits until the given nodes are out of sync and revalidate every read. It returns the elapsed time.
func waitOutOfSync(t *testing.T, all ...*netNode) time.Duration {
	t.Helper()
	begin := time.Now()
	for _, n := range all {
		testkit.Eventually(t, maxWait, func() error {
			if trusted, err := n.inSync(); err != nil || trusted {
				return fmt.Errorf("%s is still in sync: %v", n.name, err)
			}
			return nil
		})
	}
	return time.Since(begin)
}

// gauge returns the value of a metric without labels.
func (n *netNode) gauge(name string) (float64, error) { return metricValue(n.metrics(), name) }

// metricValue returns the value of a series in the output of /metrics.
func metricValue(metrics, series string) (float64, error) {
	for line := range strings.SplitSeq(metrics, "\n") {
		if text, ok := strings.CutPrefix(line, series+" "); ok {
			return strconv.ParseFloat(text, 64)
		}
	}
	return 0, fmt.Errorf("no metric %s", series)
}

// The functions below inject network faults, which last until heal is called.

// rule drops the node's incoming gossip packets that match an nftables expression.
func (n *netNode) rule(match string) {
	n.t.Helper()
	n.space.Command(n.t, "add rule inet faults gossip "+match+" counter drop\n", "nft", "-f", "-")
}

// cut drops gossip packets from one node to another, in that direction only.
func cut(from, to *netNode) { to.rule("ip saddr " + from.network.hub.Address(from.host)) }

// split partitions a from b by dropping gossip packets in both directions.
func split(a, b []*netNode) {
	for _, x := range a {
		for _, y := range b {
			cut(x, y)
			cut(y, x)
		}
	}
}

// lose drops the given percentage of each node's incoming gossip packets.
func (n *network) lose(percent int) {
	for _, node := range n.nodes {
		node.rule(fmt.Sprintf("numgen random mod 100 < %d", percent))
	}
}

// blockDatagrams drops gossip over UDP, but not over TCP.
func (n *network) blockDatagrams() {
	for _, node := range n.nodes {
		node.rule("meta l4proto udp")
	}
}

// duplicate delivers every gossip datagram twice until stop is called.
func (n *network) duplicate() (stop func()) {
	for _, node := range n.nodes {
		rules := "table ip duplicates {\n chain leaving {\n type filter hook output priority 0;\n"
		for _, peer := range n.nodes {
			rules += fmt.Sprintf("ip daddr %[1]s udp dport %s dup to %[1]s\n", n.hub.Address(peer.host), gossipPort)
		}
		node.space.Command(n.t, rules+"}\n}\n", "nft", "-f", "-")
	}
	return func() {
		for _, node := range n.nodes {
			node.space.Command(n.t, "delete table ip duplicates\n", "nft", "-f", "-")
		}
	}
}

var droppedPackets = regexp.MustCompile(`counter packets (\d+)`)

// heal clears all faults and returns the number of dropped packets. It fails the test if there were none, since the
// faults then had no effect.
func (n *network) heal() (dropped int) {
	n.t.Helper()
	for _, node := range n.nodes {
		for _, match := range droppedPackets.FindAllStringSubmatch(node.space.Command(n.t, "", "nft", "list", "chain",
			"inet", "faults", "gossip"), -1) {
			count, _ := strconv.Atoi(match[1]) // the pattern matches only digits
			dropped += count
		}
		node.space.Command(n.t, "", "nft", "flush", "chain", "inet", "faults", "gossip")
	}
	if dropped == 0 {
		n.t.Error("the faults dropped no packet")
	}
	return dropped
}

// balance starts HAProxy in the hub namespace with the shipped configuration.
func (n *network) balance() haproxy {
	n.t.Helper()
	balancer := haproxy{
		sticky: n.hub.Address(netns.BridgeHost) + ":8001", nonsticky: n.hub.Address(netns.BridgeHost) + ":8002",
	}
	var env []string
	for i, node := range n.nodes {
		env = append(env, fmt.Sprintf("NODE%d=%s", i+1, node.app))
	}
	balancer.run(n.t, func(process *exec.Cmd) error { return n.hub.Do(process.Start) }, env...)
	return balancer
}
