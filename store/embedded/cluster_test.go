package embedded_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"

	"klatch/internal/secret"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
	"klatch/store/embedding"
)

// testCluster is a set of nodes that share a secret and a list of seeds.
type testCluster struct {
	t       *testing.T
	secrets []secret.Secret
	seeds   []string
	host    string // shared by all nodes

	voters       int
	replaceAfter time.Duration
}

// testNode is one node. It keeps its directory and address across restarts.
type testNode struct {
	cluster *testCluster
	peering embedding.Peering
	dir     string
	store.Conn
}

func newCluster(t *testing.T) *testCluster {
	return &testCluster{
		t: t, secrets: []secret.Secret{secret.New()}, host: "127.0.0.1", voters: 3, replaceAfter: 10 * time.Minute,
	}
}

// reserveAddress returns an address that no other test can take, even while its node is closed.
func (c *testCluster) reserveAddress() string {
	return net.JoinHostPort(c.host, strconv.Itoa(testkit.ReservePorts(c.t, 1)))
}

// node adds a node without opening it. Only the first one bootstraps the cluster.
func (c *testCluster) node(name string) *testNode {
	socket := listen(c.t, c.reserveAddress())
	address := socket.Addr().String()
	n := &testNode{cluster: c, dir: c.t.TempDir(), peering: embedding.Peering{
		Node: name, Listener: socket, Address: address, Secrets: func() []secret.Secret { return c.secrets },
		Voters: c.voters, ReplaceAfter: c.replaceAfter, Problems: health.New(zap.NewNop()),
	}}
	if len(c.seeds) == 0 {
		if _, err := embedded.Bootstrap(n.dir, ""); err != nil {
			c.t.Fatal(err)
		}
	}
	c.seeds = append(c.seeds, address)
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	socket, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return socket
}

func (n *testNode) open() {
	n.cluster.t.Helper()
	if err := n.tryOpen(); err != nil {
		n.cluster.t.Fatal(err)
	}
}

func (n *testNode) tryOpen() error {
	t := n.cluster.t
	t.Helper()
	if n.peering.Listener == nil {
		n.peering.Listener = listen(t, n.peering.Address)
	}
	connector, err := store.Parse("cluster:" + n.dir)
	if err != nil {
		t.Fatal(err)
	}
	peering := n.peering
	peering.Seeds = n.cluster.seeds
	if n.Conn, err = connector.(embedding.Connector).OpenNode(t.Context(),
		&peering, store.OpenOptions{Logger: logger(t, n.peering.Node)}); err != nil {
		n.peering.Listener.Close()
		n.peering.Listener = nil
		return err
	}
	t.Cleanup(n.close)
	return nil
}

// logger returns a node's logger, which is silent unless EMBEDDED_LOG is set.
func logger(t *testing.T, name string) *zap.Logger {
	if os.Getenv("EMBEDDED_LOG") == "" {
		return zap.NewNop()
	}
	return zaptest.NewLogger(t, zaptest.Level(zapcore.InfoLevel)).Named(name)
}

func (n *testNode) close() {
	if n.Conn == nil {
		return
	}
	if err := n.Close(); err != nil {
		n.cluster.t.Error(err)
	}
	n.Conn, n.peering.Listener = nil, nil
}

// awaitText waits until the node's description of the store contains part.
func (n *testNode) awaitText(part string) {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		if text := n.Conn.(store.Describer).Describe(n.cluster.t.Context()); !strings.Contains(text, part) {
			return n.peering.Node + " says: " + text
		}
		return ""
	})
}

// within polls wrong until it returns "", and fails the test with its last message after limit.
func within(t *testing.T, limit time.Duration, wrong func() string) {
	t.Helper()
	testkit.Eventually(t, limit, func() error {
		if text := wrong(); text != "" {
			return errors.New(text)
		}
		return nil
	})
}

func (n *testNode) tryPut(id, value string) error {
	_, err := n.Put(n.cluster.t.Context(), proto.NewKey("t", proto.KindDocument, id), []byte(value),
		store.PutOptions{TTL: store.Forever})
	return err
}

func (n *testNode) put(id, value string) {
	n.cluster.t.Helper()
	if err := n.tryPut(id, value); err != nil {
		n.cluster.t.Fatalf("Put on %s = %v, want nil", n.peering.Node, err)
	}
}

// awaitPut retries a write until it succeeds.
func (n *testNode) awaitPut(id, value string) {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		if err := n.tryPut(id, value); err != nil {
			return n.peering.Node + ": " + err.Error()
		}
		return ""
	})
}

// want waits until the node can read the record, and fails at once on any other value.
func (n *testNode) want(id, value string) {
	t := n.cluster.t
	t.Helper()
	within(t, time.Minute, func() string {
		found, err := n.Get(t.Context(), proto.NewKey("t", proto.KindDocument, id))
		if errors.Is(err, store.ErrUnavailable) {
			return n.peering.Node + ": " + err.Error() // the test machine's disk may be slow
		}
		if err != nil || string(found.Value) != value {
			t.Fatalf("Get(%s) on %s = %q, %v, want %q", id, n.peering.Node, found.Value, err, value)
		}
		return ""
	})
}

const allThree = "The data is on n1, n2 and n3; any one of them may fail."

func TestClusterPromotesThreeVoters(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	n1, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
	n1.open()
	n1.put("a", "1")
	n2.open()
	n2.want("a", "1")
	n2.put("a", "2")
	n1.awaitText("The data is on n1 and n2. If n1 fails, writes stop until it returns")
	n3.open()
	for _, n := range []*testNode{n1, n2, n3} {
		n.awaitText(allThree)
		n.want("a", "2")
	}

	// The store tolerates the loss of any one node.
	for _, n := range []*testNode{n1, n2, n3} {
		n.close()
		for _, other := range []*testNode{n1, n2, n3} {
			if other != n {
				other.put("a", n.peering.Node)
			}
		}
		n.open()
		n.want("a", n.peering.Node)
	}
}

func TestClusterStartsInAnyOrder(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	bootstrapper, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
	n2.open()
	n2.awaitText("waits for its cluster")
	n2.awaitText("if there is none, run klatch init")
	key := proto.NewKey("t", proto.KindDocument, "a")
	if _, err := n2.Get(t.Context(), key); !errors.Is(err, store.ErrUnavailable) {
		t.Fatalf("Get without a cluster = %v, want ErrUnavailable", err)
	}
	all := []*testNode{bootstrapper, n2, n3}
	bootstrapper.open()
	n3.open()
	for _, n := range all {
		n.awaitText(allThree)
	}
	bootstrapper.put("a", "1")

	for _, n := range all {
		n.close()
	}
	var opening sync.WaitGroup
	for _, n := range all {
		opening.Go(n.open)
	}
	opening.Wait()
	for _, n := range all {
		n.awaitText(allThree)
		n.want("a", "1")
	}
}

func TestWaitingNodesDetectBootstrap(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	c.seeds = []string{"127.0.0.1:1"} // keeps c.node from bootstrapping
	first, second := c.node("n1"), c.node("n2")
	first.open()
	second.open()
	key := proto.NewKey("t", proto.KindDocument, "d")
	_, err := first.Put(t.Context(), key, []byte("v"), store.PutOptions{TTL: store.Forever})
	if !errors.Is(err, store.ErrUnavailable) {
		t.Fatalf("Put without a cluster = %v, want ErrUnavailable", err)
	}
	if created, err := embedded.Bootstrap(first.dir, filepath.Join(t.TempDir(), "secret")); err != nil ||
		!created {
		t.Fatalf("Bootstrap = %v, %v, want true, nil", created, err)
	}
	second.awaitPut("d", "v")
}

func TestNodesRestartAtOtherAddresses(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	nodes[0].put("a", "1")
	for _, moving := range [][]*testNode{nodes[:1], nodes} { // all at once, as after docker compose down
		for _, n := range moving {
			n.close()
		}
		for _, n := range moving {
			n.move()
		}
		for _, n := range moving {
			n.open()
		}
		for _, n := range nodes {
			n.awaitText(allThree)
			n.want("a", "1")
		}
	}
}

// move gives a closed node a new address.
func (n *testNode) move() {
	n.peering.Listener = listen(n.cluster.t, n.cluster.reserveAddress())
	address := n.peering.Listener.Addr().String()
	n.cluster.seeds = slices.Clone(n.cluster.seeds) // running nodes still read the old slice
	n.cluster.seeds[slices.Index(n.cluster.seeds, n.peering.Address)] = address
	n.peering.Address = address
}
