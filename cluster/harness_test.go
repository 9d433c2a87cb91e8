package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/noderecords"
	"klatch/proto"
)

var testKey = []byte("the key of clusters in all tests")

// TestMain checks for leaked goroutines. It retries for up to 20 seconds, because memberlist does not wait for its
// goroutines and a probe in flight runs until its timeout.
func TestMain(m *testing.M) {
	code := m.Run()
	if code == 0 {
		var leak error
		for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); {
			if leak = goleak.Find(); leak == nil {
				break
			}
		}
		if leak != nil {
			fmt.Fprintln(os.Stderr, leak)
			code = 1
		}
	}
	os.Exit(code)
}

// maxWait is how long a test waits for an event before it fails.
const maxWait = 30 * time.Second

// recorder is a Handler that records notifications and staleness barriers.
type recorder struct {
	mu       sync.Mutex // guards the fields below
	applied  map[string]int
	barriers []string
}

func (r *recorder) Apply(from proto.Sender, item proto.Notification) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.applied[from.Node+" "+item.(proto.Invalidate).Key.ID]++
}

func (r *recorder) RaiseBarrier(reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.barriers = append(r.barriers, reason)
}

func (r *recorder) received(from, id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied[from+" "+id] > 0
}

func (r *recorder) barrierCount(reason string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, f := range r.barriers {
		if f == reason {
			n++
		}
	}
	return n
}

func (r *recorder) allBarriers() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.barriers)
}

type testNode struct {
	*Cluster
	*recorder
	t      testing.TB
	name   string
	logs   *observer.ObservedLogs
	faults *faultyTransport    // nil on the real network
	record *noderecords.Record // nil before Start

	services Services
}

// setup holds the arguments of New and Start.
type setup struct {
	Options
	Services
}

func (n *testNode) address() string {
	for _, m := range n.Members() {
		if m.Self {
			return m.Address
		}
	}
	return ""
}

func (n *testNode) say(id string) { n.Publish(invalidate(id)) }

func invalidate(id string) proto.Invalidate {
	return proto.Invalidate{Key: proto.NewKey("t", proto.KindSession, id), Version: 1}
}

// startNode starts a node on loopback. Short intervals make the tests fast, but no test depends on them.
func startNode(t testing.TB, name string, change func(*setup)) *testNode {
	t.Helper()
	n := newNode(t, name, change)
	n.Start()
	return n
}

// newNode is like startNode, but leaves the call of Start to the test.
func newNode(t testing.TB, name string, change func(*setup)) *testNode {
	t.Helper()
	core, logs := observer.New(zap.InfoLevel)
	n := &testNode{recorder: &recorder{applied: map[string]int{}}, t: t, name: name, logs: logs}
	var opts setup
	opts.Services = Services{Handler: n.recorder, Meta: proto.NodeMeta{Release: "test", HTTP: "127.0.0.1:7070"}}
	opts.Options = Options{
		Name:           name,
		Incarnation:    uint64(time.Now().UnixNano()),
		Keys:           [][]byte{testKey},
		Logger:         zap.New(core),
		rejoinInterval: 200 * time.Millisecond,
		syncInterval:   500 * time.Millisecond,
		probeInterval:  200 * time.Millisecond,
	}
	if change != nil {
		change(&opts)
	}
	if opts.Socket == nil && opts.Transport == nil {
		listenOn(t, testkit.ReserveAddress(t), "")(&opts) // peers still dial the address after Close
	}
	c, err := New(opts.Options)
	if err != nil {
		t.Fatal(err)
	}
	n.Cluster = c
	n.services = opts.Services
	t.Cleanup(func() { c.Close() })
	return n
}

// listenOn gives a node a socket without TLS.
func listenOn(t testing.TB, bind, advertise string) func(*setup) {
	t.Helper()
	socket, err := Listen(bind, advertise, nil, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	socket.TLS().Close()
	t.Cleanup(func() { socket.Close() })
	return func(o *setup) { o.Socket = socket }
}

// Start starts the cluster and registers the node.
func (n *testNode) Start() {
	if err := n.Cluster.Start(n.services); err != nil {
		n.t.Fatal(err)
	}
	n.record = noderecords.Start(n.t, proto.Sender{Node: n.name, Incarnation: n.opts.Incarnation}, n.SetRegisteredNodes)
}

// Leave deregisters the node and leaves the cluster.
func (n *testNode) Leave(ctx context.Context) error {
	if n.record != nil {
		n.record.Delete()
	}
	return n.Cluster.Leave(ctx)
}

// Close closes the cluster and its socket, as the exit of a process would.
func (n *testNode) Close() {
	if n.record != nil {
		n.record.Stop()
	}
	n.Cluster.Close()
	if n.opts.Socket != nil {
		n.opts.Socket.Close()
	}
}

func seeds(of ...*testNode) func(*setup) {
	return func(o *setup) {
		for _, n := range of {
			o.Seeds = append(o.Seeds, n.address())
		}
	}
}

func (n *testNode) sees(name string) (Member, bool) {
	members := n.Members()
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == name && m.Alive })
	if i < 0 {
		return Member{}, false
	}
	return members[i], true
}

// introduced waits until all nodes see each other and have raised their first-contact barriers.
func introduced(t testing.TB, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		for _, peer := range nodes {
			if n == peer {
				continue
			}
			testkit.WaitFor(t, maxWait, n.name+" knows "+peer.name, func() bool {
				_, ok := n.sees(peer.name)
				return ok && n.receiver.senders.knowsNodeNow(peer.name)
			})
		}
	}
}

func (o *senders) knowsNodeNow(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for from := range o.known {
		if from.Node == name {
			return true
		}
	}
	return false
}

// simulate runs a test in virtual time. Use it when an assertion holds only if a message arrives before a timeout.
func simulate(t *testing.T, test func(t *testing.T, network *testNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		network := netsim.New(netsim.Options{Conditions: netsim.Conditions{Delay: time.Millisecond}})
		t.Cleanup(func() {
			network.Close()
			time.Sleep(time.Minute) // memberlist does not wait for its goroutines
		})
		test(t, &testNetwork{Network: network})
	})
}

// testNetwork is a simulated network that gives each node a new address.
type testNetwork struct {
	*netsim.Network
	nodes int
	keys  publishedKeys
}

// start is like startNode, but on the simulated network.
func (s *testNetwork) start(t *testing.T, name string, change func(*setup)) *testNode {
	t.Helper()
	n := s.create(t, name, change)
	n.Start()
	return n
}

// create is like newNode, but on the simulated network.
func (s *testNetwork) create(t *testing.T, name string, change func(*setup)) *testNode {
	t.Helper()
	time.Sleep(time.Millisecond) // give each node a distinct incarnation and start time
	s.nodes++
	transport, err := s.Transport(netsim.Addr(s.nodes))
	if err != nil {
		t.Fatal(err)
	}
	faults := &faultyTransport{Transport: transport}
	n := newNode(t, name, func(o *setup) {
		o.Transport = faults
		if change != nil {
			change(o)
		}
	})
	n.faults = faults
	return n
}

// faultyTransport stalls or breaks the connections that a node dials.
type faultyTransport struct {
	memberlist.Transport
	held  atomic.Bool
	lose  atomic.Pointer[string]
	epoch atomic.Int32 // see silence
}

// drop breaks a bus connection instead of writing a frame that contains content.
func (f *faultyTransport) drop(content string) { f.lose.Store(&content) }

// silence makes the open connections lose all that is written to them. New ones work.
func (f *faultyTransport) silence() { f.epoch.Add(1) }

// hold makes all connections act as if their buffers were full, until release is called.
func (f *faultyTransport) hold() (release func()) {
	f.held.Store(true)
	return func() { f.held.Store(false) }
}

func (f *faultyTransport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := f.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return &faultyConn{conn, f, f.epoch.Load()}, nil
}

type faultyConn struct {
	net.Conn
	faults *faultyTransport
	epoch  int32
}

func (c *faultyConn) Write(p []byte) (int, error) {
	if c.epoch != c.faults.epoch.Load() {
		return len(p), nil
	}
	for ; c.faults.held.Load(); time.Sleep(time.Millisecond) {
		if _, err := c.Conn.Write(nil); err != nil { // closed, or past its deadline
			return 0, err
		}
	}
	if content := c.faults.lose.Load(); content != nil {
		_, plain, _ := newGuard(defaultLabel, testKeyring()).stream(bytes.NewReader(p))
		if bytes.Contains(plain, []byte(*content)) {
			return len(p), c.Close()
		}
	}
	return c.Conn.Write(p)
}

func testKeyring() *memberlist.Keyring {
	ring, _ := newKeyring([][]byte{testKey}) // the key is valid
	return ring
}
