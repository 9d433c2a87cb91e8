package node

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/membership/keyring"
	"klatch/internal/record"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// rig is a cluster of full nodes without HTTP listeners. It uses a simulated network and an in-memory store, and runs
// in virtual time in a synctest bubble.
type rig struct {
	t            *testing.T
	network      *netsim.Network
	store        *memory.Store
	nodes        []*chaosNode
	incarnations atomic.Uint64
	ending       sync.WaitGroup // closing engines and delayed writes
	sticky       bool           // nodes keep session leases between requests

	configure func(*Config)   // adjusts each node's configuration; may be nil
	voters    func() []string // see engine
	// onReplica receives the replicas in place of the record engine; may be nil.
	onReplica func(*chaosEngine, proto.Sender, proto.Replica, time.Time)
	// onStart is called with each new incarnation; may be nil.
	onStart func(*chaosEngine)

	startedMu sync.Mutex     // guards started while nodes are starting
	started   []*chaosEngine // all incarnations
}

// chaosNode is a rig node that tests can crash and restart.
type chaosNode struct {
	rig    *rig
	name   string
	addr   netip.AddrPort
	faults storeFaults
	clock  time.Duration // clock skew; positive is ahead
	drift  float64       // seconds that the clock gains per second
	file   secret.File   // if empty, the node uses simSecret and persists nothing
	down   func() bool   // reports whether the store is down; may be nil

	mu     sync.Mutex // guards engine
	engine *chaosEngine
}

// simSecret is the default secret of simulated clusters.
var simSecret = aSecret(0)

// chaosEngine is one incarnation of a node, from a start to the next crash or shutdown.
type chaosEngine struct {
	engine
	store     *faultyStore
	registers registers
	requests  atomic.Int32 // of chaos clients, in flight
	drained   atomic.Bool  // the node accepts no more of them
}

// newRig starts n nodes and waits for the cluster to converge.
func newRig(t *testing.T, n int, opts netsim.Options) *rig {
	t.Helper()
	r := makeRig(t, n, opts)
	r.start()
	return r
}

// makeRig creates n nodes without starting them.
func makeRig(t *testing.T, n int, opts netsim.Options) *rig {
	t.Helper()
	r := &rig{t: t, network: netsim.New(opts), store: memory.New(memory.Options{})}
	for i := range n {
		r.nodes = append(r.nodes, &chaosNode{
			rig: r, name: fmt.Sprintf("n%d", i+1), addr: netsim.Addr(i + 1), faults: storeFaults{seed: opts.Seed},
		})
	}
	t.Cleanup(r.close)
	return r
}

// start starts all nodes and waits for the cluster to converge.
func (r *rig) start() {
	r.t.Helper()
	for _, node := range r.nodes {
		node.start()
	}
	r.awaitWhole(30 * time.Second)
}

// start starts a new incarnation of the node.
func (c *chaosNode) start() {
	c.rig.t.Helper()
	secrets, keeper := []secret.Secret{simSecret}, keyring.Keeper(nil)
	if c.file != "" {
		var err error
		if secrets, err = c.file.Load(); err != nil {
			c.rig.t.Fatal(err)
		}
		keeper = c.file
	}
	transport, err := c.rig.network.Transport(c.addr)
	if err != nil {
		c.rig.t.Fatal(err)
	}
	config := valid()
	config.Name, config.Gossip, config.Session.Idle = c.name, c.addr.String(), time.Hour
	config.Session.Sticky = c.rig.sticky
	for _, other := range c.rig.nodes {
		config.Join = append(config.Join, other.addr.String())
	}
	if c.rig.configure != nil {
		c.rig.configure(&config)
	}
	config.Transport = transport
	e := &chaosEngine{store: &faultyStore{store: c.rig.store, node: c}}
	e.engine = engine{
		config:      &config,
		incarnation: c.rig.incarnations.Add(1),
		secrets:     secrets,
		keeper:      keeper,
		meta:        proto.NodeMeta{Release: "chaos", State: proto.Ready},
		dataStore:   e.store,
		nodeStore:   e.store,
		down:        c.down,
		voters:      c.rig.voters,
		problems:    health.New(zap.NewNop()),
		now:         skewedClock(c.clock, c.drift),
		logger:      zap.NewNop(),
	}
	e.register = func(*cluster.Mux) { e.registers = newRegisters(e.records) } // before any message arrives
	if on := c.rig.onReplica; on != nil {
		e.interceptReplica = func(from proto.Sender, r proto.Replica, began time.Time) { on(e, from, r, began) }
	}
	if err := e.start(context.Background()); err != nil {
		c.rig.t.Fatal(err)
	}
	c.rig.startedMu.Lock()
	c.rig.started = append(c.rig.started, e)
	c.rig.startedMu.Unlock()
	if c.rig.onStart != nil {
		c.rig.onStart(e)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.engine = e
}

// skewedClock returns a clock that is skew ahead now, and gains drift seconds per second.
func skewedClock(skew time.Duration, drift float64) func() time.Time {
	start := time.Now()
	return func() time.Time { return time.Now().Add(skew + time.Duration(drift*float64(time.Since(start)))) }
}

// running returns the current incarnation, or nil while the node is down.
func (c *chaosNode) running() *chaosEngine {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.engine
}

func (c *chaosNode) take() *chaosEngine {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.engine
	c.engine = nil
	return e
}

// crash simulates SIGKILL. Store operations that are already in flight may still be applied.
func (c *chaosNode) crash() {
	e := c.take()
	e.store.dead.Store(true)
	c.rig.network.Crash(c.addr)
	c.rig.discard(e)
}

// discard ends an incarnation that has lost its transport.
func (r *rig) discard(e *chaosEngine) {
	e.store.dead.Store(true)
	r.ending.Go(func() { _ = e.close() }) // errors are irrelevant after a crash
}

// leave shuts the node down gracefully.
func (c *chaosNode) leave() {
	e := c.take()
	// A node drains its listeners first. A write after the leave announcement would invalidate nothing.
	for e.drained.Store(true); e.requests.Load() > 0; {
		time.Sleep(10 * time.Millisecond)
	}
	_ = e.leave(zap.NewNop()) // may fail under network faults
	_ = e.close()
}

// close crashes all nodes and waits for memberlist's goroutines to exit.
func (r *rig) close() {
	for _, n := range r.nodes {
		if n.running() != nil {
			n.crash()
		}
	}
	r.ending.Wait()
	r.network.Close()
	time.Sleep(time.Minute)
}

// await polls ok until it returns true, and returns the elapsed virtual time. It fails the test if that exceeds within.
func (r *rig) await(within time.Duration, what string, ok func() bool) time.Duration {
	r.t.Helper()
	begin := time.Now()
	for ; !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > within {
			r.t.Fatalf("found by timeout: waited %v for: %s", within, what)
		}
	}
	return time.Since(begin)
}

// awaitWhole waits until every node sees all members and is in sync.
func (r *rig) awaitWhole(within time.Duration) time.Duration {
	r.t.Helper()
	// Entries filled at the same instant as a staleness barrier count as stale, so advance the clock past the last one.
	defer time.Sleep(time.Microsecond)
	return r.await(within, "all are members and serve from their caches", func() bool {
		for _, n := range r.nodes {
			if e := n.running(); e == nil || n.alive() != len(r.nodes) || !n.trusts() {
				return false
			}
		}
		return true
	})
}

func (c *chaosNode) trusts() bool { return c.running().cluster.InSync(c.running().now()) }

func (c *chaosNode) alive() (n int) {
	for _, m := range c.running().cluster.Members() {
		if m.Alive {
			n++
		}
	}
	return n
}

func (c *chaosNode) near() record.Stats { return c.running().records.Stats() }

// The helpers below fail the test on error.

func (c *chaosNode) create(value string) (id string) {
	c.rig.t.Helper()
	s, err := c.running().sessions.Create(context.Background(), sessiondb.Draft{
		Attributes: map[string]sessiondb.Value{"value": sessiondb.Bytes([]byte(value))},
	})
	if err != nil {
		c.rig.t.Fatal(err)
	}
	return s.ID()
}

func (c *chaosNode) read(id string, level record.Level) string {
	c.rig.t.Helper()
	return c.load(id, sessiondb.LoadOptions{Level: level, Passive: true})
}

func (c *chaosNode) readAfter(id string, token proto.Version) string {
	c.rig.t.Helper()
	return c.load(id, sessiondb.LoadOptions{After: token, Passive: true})
}

func (c *chaosNode) load(id string, opts sessiondb.LoadOptions) string {
	c.rig.t.Helper()
	s, err := c.running().sessions.Load(context.Background(), id, opts)
	if err != nil {
		c.rig.t.Fatalf("reading on %s: %v", c.name, err)
	}
	value, _ := s.Get("value")
	return string(value.Data)
}

func (c *chaosNode) write(id, value string) (token proto.Version) {
	c.rig.t.Helper()
	s, err := c.running().sessions.Update(context.Background(), id, sessiondb.LoadOptions{}, sessiondb.Request{},
		func(s *sessiondb.Session) error {
			s.Set("value", sessiondb.Bytes([]byte(value)))
			return nil
		})
	if err != nil {
		c.rig.t.Fatalf("writing on %s: %v", c.name, err)
	}
	return s.Version()
}

// addrs returns the addresses of nodes.
func addrs(nodes ...*chaosNode) (all []netip.AddrPort) {
	for _, n := range nodes {
		all = append(all, n.addr)
	}
	return all
}

var _ store.Store = (*faultyStore)(nil)
