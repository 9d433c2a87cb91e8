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

// All helpers use the default HTTP client, which this lets reach the nodes in namespaces.
func init() {
	transport := http.DefaultTransport.(*http.Transport)
	transport.DialContext, transport.MaxIdleConnsPerHost = netns.Dial, 64
}

// network is a cluster with each node in its own network namespace. A bridge connects the nodes. The bridge and the
// clients are in another namespace, the hub.
//
// Faults affect only gossip. Clients always reach the nodes, and the nodes always reach the store, which is a file. If the nodes hold
// the data themselves, faults affect the store too.
type network struct {
	t         *testing.T
	hub       *netns.Bridge
	store     string
	held      bool // each node holds the data in its directory, by cluster:
	freezable bool // see setUp
	flags     []string
	nodes     []*netNode
	pause     time.Duration // between two requests of a client that count starts
}

// netNode is a node process in its namespace.
type netNode struct {
	*node
	network      *network
	space        *netns.Namespace
	host         int // last byte of the node's address
	dir          string
	incarnations int
}

// startNetwork starts n nodes on one SQLite file. It waits until all nodes are ready and have received messages from
// each other.
func startNetwork(t *testing.T, n int, flags ...string) *network {
	t.Helper()
	return setUp{storeDir: t.TempDir(), program: binary}.start(t, n, flags...)
}

// setUp is how a network differs from the usual one.
type setUp struct {
	storeDir  string // has the file of the store
	held      bool   // the nodes hold the data themselves
	freezable bool   // with held: their disks are loop devices
	program   string // the klatch program of all nodes, at first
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

// add creates a namespace for one more node. It does not start the node.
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
		node.foundOrJoin()
	}
	node.move(len(n.nodes))
	// A fault is a firewall rule in the chain gossip. It drops packets when they arrive. A rule for outgoing packets
	// would return an error to the sender. A real network fault returns no error.
	node.space.Command(n.t, `table inet faults {
		chain gossip { }
		chain arrival {
			type filter hook input priority 0;
			meta l4proto { tcp, udp } th dport `+gossipPort+` jump gossip
			meta l4proto { tcp, udp } th sport `+gossipPort+` jump gossip
		}
	}`, "nft", "-f", "-")
}

// move gives the node another address. The node must not be running.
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

// drain stops the node with SIGTERM. It fails the test if the exit code is not 0.
func (n *netNode) drain() {
	n.t.Helper()
	// A new process cannot handle SIGTERM at once. After its first log line, the process can handle SIGTERM.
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

// whole returns nil if all nodes are ready, list exactly the nodes of this network with their addresses, and trust
// their copies. Otherwise, the error describes the first problem.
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
		if trusted, err := node.trusts(); err != nil || !trusted {
			return fmt.Errorf("%s has not heard all members: %v", node.name, err)
		}
	}
	return nil
}

// waitWhole waits until whole returns nil. It returns the waiting time.
func (n *network) waitWhole() time.Duration {
	n.t.Helper()
	begin := time.Now()
	testkit.Eventually(n.t, maxWait, func() error { return n.whole() })
	return time.Since(begin)
}

// trusts reports whether the node uses its copies in memory without checking the store.
func (n *netNode) trusts() (bool, error) {
	value, err := n.gauge("klatch_bus_in_sync")
	return value == 1, err
}

// waitDistrust waits until the given nodes check every read with the store. It returns the waiting time.
func waitDistrust(t *testing.T, all ...*netNode) time.Duration {
	t.Helper()
	begin := time.Now()
	for _, n := range all {
		testkit.Eventually(t, maxWait, func() error {
			if trusted, err := n.trusts(); err != nil || trusted {
				return fmt.Errorf("%s still uses copies without checking the store: %v", n.name, err)
			}
			return nil
		})
	}
	return time.Since(begin)
}

// gauge returns the value of a metric without labels.
func (n *netNode) gauge(name string) (value float64, err error) {
	for line := range strings.SplitSeq(n.metrics(), "\n") {
		if text, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(text, 64)
		}
	}
	return 0, fmt.Errorf("%s has no metric %s", n.name, name)
}

// The functions below cause network faults. Each fault lasts until heal is called.

// rule drops all gossip packets that arrive at the node and match an nftables expression.
func (n *netNode) rule(match string) {
	n.t.Helper()
	n.space.Command(n.t, "add rule inet faults gossip "+match+" counter drop\n", "nft", "-f", "-")
}

// cut drops all gossip packets from one node to another. Packets in the other direction still arrive.
func cut(from, to *netNode) { to.rule("ip saddr " + from.network.hub.Address(from.host)) }

// split drops all gossip packets between the nodes in a and the nodes in b, in both directions.
func split(a, b []*netNode) {
	for _, x := range a {
		for _, y := range b {
			cut(x, y)
			cut(y, x)
		}
	}
}

// lose drops the given percentage of the gossip packets that arrive at each node.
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

// duplicate delivers all gossip datagrams twice, until the caller calls stop.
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

// heal ends all faults and returns the number of dropped packets. It fails the test if this number is 0, because then
// the faults had no effect.
func (n *network) heal() (dropped int) {
	n.t.Helper()
	for _, node := range n.nodes {
		for _, match := range droppedPackets.FindAllStringSubmatch(node.space.Command(n.t, "", "nft", "list", "chain", "inet", "faults", "gossip"), -1) {
			count, _ := strconv.Atoi(match[1]) // cannot fail, because the pattern matches only digits
			dropped += count
		}
		node.space.Command(n.t, "", "nft", "flush", "chain", "inet", "faults", "gossip")
	}
	if dropped == 0 {
		n.t.Error("the faults dropped no packet")
	}
	return dropped
}

// balance starts HAProxy in the clients' namespace, with the configuration that klatch ships.
func (n *network) balance() haproxy {
	n.t.Helper()
	balancer := haproxy{sticky: n.hub.Address(netns.BridgeHost) + ":8001", nonsticky: n.hub.Address(netns.BridgeHost) + ":8002"}
	var env []string
	for i, node := range n.nodes {
		env = append(env, fmt.Sprintf("NODE%d=%s", i+1, node.app))
	}
	balancer.run(n.t, func(process *exec.Cmd) error { return n.hub.Do(process.Start) }, env...)
	return balancer
}
