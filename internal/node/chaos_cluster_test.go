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

	"klatch/internal/membership/keyring"
	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/sys/secret"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// rig is a cluster of complete nodes without HTTP listeners. The network and the store are simulated in memory. The time is
// virtual, because the rig runs in a bubble of testing/synctest.
type rig struct {
	t            *testing.T
	network      *netsim.Network
	store        *memory.Store
	nodes        []*chaosNode
	incarnations atomic.Uint64
	ending       sync.WaitGroup // engines that are closing, and writes that have not reached the store yet
	sticky       bool           // true: nodes keep the leases of their sessions after a request

	configure func(*Config)   // changes the configuration of each node; may be nil
	voters    func() []string // see engineOptions
}

// chaosNode is one node of a rig. A test can crash it and start it again.
type chaosNode struct {
	rig    *rig
	name   string
	addr   netip.AddrPort
	faults storeFaults
	clock  time.Duration // how far the clock of the node is ahead; negative: behind
	file   secret.File   // the secret file; empty: the node uses simSecret and saves no secrets
	down   func() bool   // reports whether the store is down; nil: the store is never down

	mu     sync.Mutex // guards engine
	engine *chaosEngine
}

// simSecret is the secret of all simulated clusters, except in tests about secrets.
var simSecret = aSecret(0)

// chaosEngine is one boot of a node: the node from one start to its next crash or stop.
type chaosEngine struct {
	engine
	store       *faultyStore
	incarnation uint64
}

// newRig starts n nodes and waits until they have heard each other.
func newRig(t *testing.T, n int, opts netsim.Options) *rig {
	t.Helper()
	r := makeRig(t, n, opts)
	r.start()
	return r
}

// makeRig creates n nodes, but does not start them.
func makeRig(t *testing.T, n int, opts netsim.Options) *rig {
	t.Helper()
	r := &rig{t: t, network: netsim.New(opts), store: memory.New(memory.Options{})}
	for i := range n {
		r.nodes = append(r.nodes, &chaosNode{rig: r, name: fmt.Sprintf("n%d", i+1), addr: netsim.Addr(i + 1), faults: storeFaults{seed: opts.Seed}})
	}
	t.Cleanup(r.close)
	return r
}

// start starts all nodes and waits until they have heard each other.
func (r *rig) start() {
	r.t.Helper()
	for _, node := range r.nodes {
		node.start()
	}
	r.awaitWhole(30 * time.Second)
}

// start begins a new boot of the node.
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
	clock := c.clock // a test may change c.clock before the next boot
	e := &chaosEngine{store: &faultyStore{store: c.rig.store, node: c}, incarnation: c.rig.incarnations.Add(1)}
	err = e.start(context.Background(), engineOptions{
		config:      &config,
		incarnation: e.incarnation,
		secrets:     secrets,
		keeper:      keeper,
		meta:        proto.NodeMeta{Release: "chaos", State: proto.Ready},
		store:       e.store,
		records:     e.store,
		down:        c.down,
		voters:      c.rig.voters,
		problems:    health.New(zap.NewNop()),
		transport:   transport,
		now:         func() time.Time { return time.Now().Add(clock) },
		logger:      zap.NewNop(),
	})
	if err != nil {
		c.rig.t.Fatal(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.engine = e
}

// running returns the present boot of the node, or nil while the node is down.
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

// crash stops the node at once, as SIGKILL does. Operations that it has already sent to the store may still be applied.
func (c *chaosNode) crash() {
	e := c.take()
	e.store.dead.Store(true)
	c.rig.network.Crash(c.addr)
	c.rig.ending.Go(func() { _ = e.close() }) // an error does not matter, because the node is dead
}

// leave stops the node in the regular way: it leaves the cluster first.
func (c *chaosNode) leave() {
	e := c.take()
	_ = e.leave(zap.NewNop()) // this may fail while the network has faults
	_ = e.close()
}

// close crashes all nodes. Then it waits until the last goroutines of memberlist have ended.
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

// await waits until ok returns true, and returns how long this took. The test fails if it takes longer than within. All times
// are virtual.
func (r *rig) await(within time.Duration, what string, ok func() bool) time.Duration {
	r.t.Helper()
	begin := time.Now()
	for ; !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > within {
			r.t.Fatalf("found by patience: after %v still not: %s", within, what)
		}
	}
	return time.Since(begin)
}

// awaitWhole waits until every node has all others as members, and uses its copies without checking them with the store.
func (r *rig) awaitWhole(within time.Duration) time.Duration {
	r.t.Helper()
	// Copies that are read at the same instant as a fence count as old. So let a microsecond pass after the last fence.
	defer time.Sleep(time.Microsecond)
	return r.await(within, "all are members and serve copies", func() bool {
		for _, n := range r.nodes {
			if e := n.running(); e == nil || n.alive() != len(r.nodes) || !n.trusts() {
				return false
			}
		}
		return true
	})
}

func (c *chaosNode) trusts() bool { return c.running().cluster.InSync(time.Now().Add(c.clock)) }

func (c *chaosNode) alive() (n int) {
	for _, m := range c.running().cluster.Members() {
		if m.Alive {
			n++
		}
	}
	return n
}

func (c *chaosNode) near() record.Stats { return c.running().records.Stats() }

// The test fails if one of the methods below gets an error.

func (c *chaosNode) create(value string) (id string) {
	c.rig.t.Helper()
	s, err := c.running().sessions.Create(context.Background(), session.Draft{Attributes: map[string]session.Value{"value": session.Bytes([]byte(value))}})
	if err != nil {
		c.rig.t.Fatal(err)
	}
	return s.ID()
}

func (c *chaosNode) read(id string, level record.Level) string {
	c.rig.t.Helper()
	return c.load(id, session.LoadOptions{Level: level, Passive: true})
}

func (c *chaosNode) readAfter(id string, token proto.Version) string {
	c.rig.t.Helper()
	return c.load(id, session.LoadOptions{After: token, Passive: true})
}

func (c *chaosNode) load(id string, opts session.LoadOptions) string {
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
	s, err := c.running().sessions.Update(context.Background(), id, session.LoadOptions{}, session.CommitOptions{}, func(s *session.Session) error {
		s.Set("value", session.Bytes([]byte(value)))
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
