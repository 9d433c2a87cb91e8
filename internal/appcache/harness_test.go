package appcache

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

const tenant = "default"

var products = Name{"shop", "products"}

// testCluster connects services in one process, in virtual time. A node's name is its index.
type testCluster struct {
	t              testing.TB
	maxBytes       uint64
	maxGenerations int
	store          *fake.Store
	deaf           atomic.Bool          // notifications are lost
	delay          func() time.Duration // of a message or a store operation; may be nil

	mu        sync.Mutex // guards the fields below, and those of the nodes
	nodes     []*testNode
	fault     *isolation
	forgotten int // the number of nodes from before the last restart of all nodes
	storeID   string
}

// testNode is a service with its view of the cluster.
type testNode struct {
	*Service
	c       *testCluster
	mux     *cluster.Mux
	store   *fake.Store // its link to the cluster's store
	stop    func()
	states  []stateChange
	stopped bool
	alone   bool      // it has not found the other nodes yet
	known   time.Time // from then on, the other nodes list it as a member
}

// stateChange is a node's state, which the other nodes see from a time on.
type stateChange struct {
	state    proto.NodeState
	gossiped time.Time
}

// isolation is a partition or a pause of one node.
type isolation struct {
	node     *testNode
	paused   bool
	began    time.Time
	detected time.Time // from then on, each side takes the other for failed
	ended    chan struct{}
}

// newCluster returns ready nodes that compact their purges at 32 generations.
func newCluster(t *testing.T, size int, maxBytes uint64) *testCluster {
	return (&testCluster{t: t, maxBytes: maxBytes, maxGenerations: 32}).start(size)
}

func (c *testCluster) start(size int) *testCluster {
	c.storeID = "store"
	c.store = fake.NewStore(memory.New(memory.Options{}))
	for range size {
		c.add().setState(proto.Ready, 0)
	}
	return c
}

// add starts a node, which is joining.
func (c *testCluster) add() *testNode {
	n := &testNode{c: c, mux: new(cluster.Mux), states: []stateChange{{state: proto.Joining}}}
	n.store = fake.NewStore(c.store)
	n.store.Inject(fake.Get|writes, func(op *fake.Op) error {
		c.travel()
		n.awaitResume()
		defer n.awaitResume()
		defer c.travel()
		return op.Apply()
	})
	engine := record.New(record.Options{Store: n.store, Publisher: bus{node: n}, InSync: c.inSync})
	renew := func(space string, _ uint64) { n.Renew(space) }

	c.mu.Lock()
	defer c.mu.Unlock()
	self := proto.Sender{Node: strconv.Itoa(len(c.nodes)), Incarnation: uint64(len(c.nodes) + 1)}
	purges := purge.New(engine, purge.Options{
		MaxGenerations: c.maxGenerations, Logged: IsSpace, Renew: renew, Peers: n, Node: self.Node,
	})
	purges.Register(n.mux)
	n.Service = New(Options{Self: self, Peers: n, Purges: purges, MaxBytes: c.maxBytes})
	n.Register(n.mux)
	c.nodes = append(c.nodes, n)
	go n.Run(c.t.Context())
	n.stop = sync.OnceFunc(func() {
		c.mu.Lock()
		n.stopped = true
		c.mu.Unlock()
		purges.Close()
		engine.Close()
	})
	c.t.Cleanup(n.stop)
	return n
}

// join adds a node, as a real one starts. The others learn of it, and then of its readiness, each after lag.
func (c *testCluster) join(lag time.Duration) *testNode {
	n := c.add()
	c.mu.Lock()
	n.known = time.Now().Add(lag)
	c.mu.Unlock()
	if err := n.Join(c.t.Context()); err != nil {
		c.t.Log(err)
	}
	n.setState(proto.Ready, lag)
	return n
}

// leave stops a node gracefully.
func (n *testNode) leave() {
	n.setState(proto.Draining, 0)
	if err := n.Leave(n.c.t.Context()); err != nil {
		n.c.t.Log(err)
	}
	time.Sleep(time.Second) // for the requests in flight
	n.stop()
}

// restart stops all nodes at once, calls meanwhile, and starts as many new ones, which know nothing of the old ones.
func (c *testCluster) restart(meanwhile func()) {
	old := c.running()
	for _, n := range old {
		n.stop()
	}
	c.mu.Lock()
	c.forgotten = len(c.nodes)
	c.mu.Unlock()
	meanwhile()
	for range old {
		c.add().setState(proto.Ready, 0)
	}
}

// copyStore copies the store's records, and returns the function that puts them back.
func (c *testCluster) copyStore() (restore func()) {
	copied := memory.New(memory.Options{})
	err := c.store.Snapshot(c.t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
		_, err := copied.Put(c.t.Context(), key, value, store.PutOptions{CAS: store.Any, TTL: store.Forever})
		return err
	})
	if err != nil {
		c.t.Error(err)
	}
	return func() { c.store = fake.NewStore(copied) }
}

func (n *testNode) setState(state proto.NodeState, lag time.Duration) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.states = append(n.states, stateChange{state, time.Now().Add(lag)})
}

// isolate partitions or pauses a node, until the caller calls heal.
func (c *testCluster) isolate(n *testNode, paused bool, detection time.Duration) (heal func()) {
	fault := &isolation{n, paused, time.Now(), time.Now().Add(detection), make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = fault
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, n := range c.nodes {
			n.opts.Purges.RaiseBarrier() // as after a gap in the notifications
		}
		c.fault = nil
		close(fault.ended)
	}
}

func (c *testCluster) isolation() *isolation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fault
}

func (f *isolation) separates(a, b *testNode) bool { return f != nil && (a == f.node) != (b == f.node) }

func (c *testCluster) inSync(now time.Time) bool {
	fault := c.isolation()
	return fault == nil || now.Sub(fault.began) < cluster.MaxLag
}

func (n *testNode) awaitResume() {
	if fault := n.c.isolation(); fault != nil && fault.paused && fault.node == n {
		<-fault.ended
	}
}

func (c *testCluster) travel() {
	if c.delay != nil {
		time.Sleep(c.delay())
	}
}

// running returns the nodes that have not stopped.
func (c *testCluster) running() (nodes []*testNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		if !n.stopped {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (n *testNode) Members() (members []cluster.Member) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	now, fault := time.Now(), n.c.fault
	for _, peer := range n.c.nodes[n.c.forgotten:] {
		if peer != n && (now.Before(peer.known) || n.alone) {
			continue
		}
		m := cluster.Member{
			Name: peer.opts.Self.Node, Incarnation: peer.opts.Self.Incarnation,
			Meta:  proto.NodeMeta{HTTP: "address", StoreID: n.c.storeID},
			Alive: !peer.stopped && (!fault.separates(n, peer) || now.Before(fault.detected)),
		}
		for _, change := range peer.states {
			if peer == n || !now.Before(change.gossiped) {
				m.Meta.State = change.state
			}
		}
		members = append(members, m)
	}
	return members
}

// Invoke implements cluster.Caller. A paused node runs the call when it resumes, even if its caller has given up.
func (n *testNode) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	i, _ := strconv.Atoi(member)
	n.c.travel()
	n.awaitResume()
	n.c.mu.Lock()
	peer, fault := n.c.nodes[i], n.c.fault
	stopped := n.stopped || peer.stopped
	n.c.mu.Unlock()
	if stopped {
		return nil, cluster.ErrUnreachable
	}
	if fault.separates(n, peer) {
		if fault.paused {
			go func() {
				<-fault.ended
				_, _ = peer.mux.Serve(n.c.t.Context(), m.Name, body)
			}()
		}
		_ = clock.Sleep(ctx, m.AckTimeout)
		return nil, cluster.ErrUnreachable
	}
	reply, err := peer.mux.Serve(ctx, m.Name, body)
	n.c.travel()
	if n.c.isolation().separates(n, peer) {
		return nil, cluster.ErrUnreachable
	}
	return reply, err
}

// bus is one node's publisher.
type bus struct {
	fake.Publisher
	node *testNode
}

func (b bus) Confirm(_ context.Context, items ...proto.Notification) (unconfirmed []string) {
	c := b.node.c
	c.travel()
	fault := c.isolation()
	for _, peer := range c.running() {
		if fault.separates(b.node, peer) {
			unconfirmed = append(unconfirmed, peer.opts.Self.Node)
		} else if !c.deaf.Load() {
			for _, item := range items {
				peer.opts.Purges.Apply(item)
			}
		}
	}
	return unconfirmed
}

func (b bus) Settle(ctx context.Context) error {
	if fault := b.node.c.isolation(); fault != nil {
		select {
		case <-fault.ended:
		case <-time.After(time.Until(fault.began.Add(cluster.MaxLag))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func keyScope(key any) string { return products.scope(fmt.Sprint("k", key)) }

// ownedBy returns the scope of a key that a node owns.
func (c *testCluster) ownedBy(node int) string {
	for i := 0; ; i++ {
		if cluster.Owner(c.nodes[0].owners(), keyScope(i)) == strconv.Itoa(node) {
			return keyScope(i)
		}
	}
}

func (c *testCluster) invalidate(node int, scopes ...string) {
	c.t.Helper()
	if err := c.nodes[node].Invalidate(c.t.Context(), tenant, InvalidateRequest{Scopes: scopes}); err != nil {
		c.t.Error(err)
	}
}

// request is a web request that has made its check.
type request struct {
	t    testing.TB
	node *Service
	Header
}

func (c *testCluster) begin(node int) request {
	c.t.Helper()
	r := request{t: c.t, node: c.nodes[node].Service, Header: Header{Name: products}}
	r.check()
	r.Since = new(r.Epoch)
	return r
}

func (r *request) check() {
	r.t.Helper()
	reply, err := r.node.Check(r.t.Context(), tenant, CheckRequest{Application: products.Application})
	if err != nil {
		r.t.Error(err)
	}
	r.Position = reply.Position
}

func (r request) item(key string, wait bool) Item {
	r.t.Helper()
	items, err := r.node.Get(r.t.Context(), tenant, GetRequest{r.Header, []string{key}, wait, 2})
	if err != nil {
		return Item{Status: Status(err.Error())}
	}
	if items[0].Status == Hit && items[0].Epoch < r.Epoch {
		r.t.Errorf("a hit has the epoch %d, want at least %d", items[0].Epoch, r.Epoch)
	}
	return items[0]
}

// get returns the value of a key, or else the status.
func (r request) get(key string, wait bool) string {
	r.t.Helper()
	item := r.item(key, wait)
	if item.Status != Hit {
		return string(item.Status)
	}
	return textOf(item)
}

func textOf(hit Item) string {
	if hit.Integer != nil {
		return strconv.FormatInt(*hit.Integer, 10)
	}
	return string(hit.Value)
}

func (r request) want(key, want string) {
	r.t.Helper()
	if got := r.get(key, false); got != want {
		r.t.Errorf("get = %.40q, want %.40q", got, want)
	}
}

// wantMiss is like want for a get that takes no lease.
func (r request) wantMiss(key string) {
	r.t.Helper()
	r.Since = nil
	r.want(key, "load")
}

// itemOf returns an item with a value, which is an integer if it looks like one.
func itemOf(key, value string, tags ...string) Fill {
	item := Fill{Key: key, Tags: tags, TTL: 600_000}
	if integer, err := strconv.ParseInt(value, 10, 64); err == nil {
		item.Integer = &integer
	} else {
		item.Value = []byte(value)
	}
	return item
}

func (r request) fillOf(key, value string, tags []string) FillRequest {
	return FillRequest{r.Header, []Fill{itemOf(key, value, tags...)}}
}

func (r request) fill(key, value string, tags ...string) {
	r.t.Helper()
	if _, err := r.node.Fill(r.t.Context(), tenant, r.fillOf(key, value, tags)); err != nil {
		r.t.Error(err)
	}
}

// afterMiss stands for the op Put with AfterMiss.
const afterMiss Op = "afterMiss"

func putOf(h Header, op Op, item Fill) PutRequest {
	req := PutRequest{FillRequest: FillRequest{h, []Fill{item}}, Op: op, ID: rand.Text()}
	if op == afterMiss {
		req.Op = Put
		req.AfterMiss = true
	}
	return req
}

// send sends a write as a client does, and returns the sum, the status or the error.
func (r request) send(req PutRequest) string {
	r.t.Helper()
	for range 5 {
		reply, err := r.node.Put(r.t.Context(), tenant, req)
		switch {
		case err != nil:
			return err.Error()
		case reply.Items[0].Integer != nil:
			return fmt.Sprint(*reply.Items[0].Integer)
		case reply.Items[0].Status != Stale:
			return string(reply.Items[0].Status)
		}
		r.check()
		req.Position = r.Position
	}
	return string(Stale)
}

// write runs a write, and compares what send returns.
func (r request) write(op Op, key, value, want string, tags ...string) {
	r.t.Helper()
	if got := r.send(putOf(r.Header, op, itemOf(key, value, tags...))); got != want {
		r.t.Errorf("%s %.40q = %s, want %s", op, value, got, want)
	}
}
