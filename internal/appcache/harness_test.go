package appcache

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/concurrency/task"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

const (
	registrationTTL = 10 * time.Second
	staleIfError    = 5 * time.Minute
)

// testCluster connects services in one process, in virtual time. A node's name is its index.
type testCluster struct {
	t         testing.TB
	maxBytes  uint64
	saveBytes int
	caching   proto.Caching // of the nodes that are added from now on
	store     *fake.Store
	delay     func() time.Duration // of a message or a store operation; may be nil
	calls     task.Group

	mu      sync.Mutex // guards the fields below, and those of the nodes
	nodes   []*testNode
	cuts    map[link]int                   // the number of faults that cut each link
	slow    map[link]time.Duration         // the delay of a link
	foreign map[proto.Sender]proto.Caching // registered nodes without a service
}

// link leads from one node to another, or to the store if that is nil.
type link struct{ from, to *testNode }

// testNode is a service with its view of the cluster.
type testNode struct {
	*Service
	c       *testCluster
	caching proto.Caching
	mux     *cluster.Mux
	store   *fake.Store // its link to the cluster's store
	stop    func()      // as in a crash

	isReady, isStopped, hasLeft bool
	isPoweredOff                bool          // its peers learn nothing of its stop
	resumed                     chan struct{} // nil unless it is paused
	seen                        time.Time     // when it has last renewed its registration
	registered                  map[proto.Sender]proto.Caching
}

// newCluster returns nodes that have joined in the order of their names.
func newCluster(t testing.TB, size int, maxBytes uint64) *testCluster {
	return (&testCluster{t: t, maxBytes: maxBytes}).start(size)
}

func (c *testCluster) start(size int) *testCluster {
	c.saveBytes, c.caching = 128<<20, max(c.caching, proto.CachingWithGossip)
	c.t.Cleanup(c.calls.Close)
	c.cuts, c.slow = map[link]int{}, map[link]time.Duration{}
	c.store = fake.NewStore(memory.New(memory.Options{}))
	for range size {
		c.join()
	}
	c.settle()
	return c
}

// add starts a node, which has not joined yet.
func (c *testCluster) add(change ...func(*Options)) *testNode {
	n := &testNode{c: c, mux: new(cluster.Mux), caching: c.caching, seen: time.Now()}
	n.store = fake.NewStore(c.store)
	n.store.Inject(fake.Get|writes|fake.Delete, func(op *fake.Op) error {
		if err := n.travel(op.Context, link{from: n}); err != nil {
			return store.ErrUnavailable
		}
		err := op.Apply()
		if n.travel(op.Context, link{from: n}) != nil {
			return store.ErrAmbiguous
		}
		return err
	})
	neverInSync := func(time.Time) bool { return false }
	engine := record.New(record.Options{Store: n.store, Publisher: new(fake.Publisher), InSync: neverInSync})
	purges := purge.New(engine, purge.Options{MaxGenerations: 32})

	c.mu.Lock()
	opts := Options{
		Self:  proto.Sender{Node: strconv.Itoa(len(c.nodes)), Incarnation: uint64(len(c.nodes) + 1)},
		Peers: n, Serves: true, Gossips: n.caching == proto.CachingWithGossip,
		Registered: n.listRegistered, Unreachable: n.isUnreachable,
		Store: n.store, Paused: func() bool { return false },
		SaveBytes:    func(context.Context) int { return c.saveBytes },
		StaleIfError: staleIfError, Purges: purges, MaxBytes: c.maxBytes, Problems: health.New(zap.NewNop()),
	}
	for _, f := range change {
		f(&opts)
	}
	n.Service = New(opts)
	n.Register(n.mux)
	c.nodes = append(c.nodes, n)
	c.mu.Unlock()

	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		n.Run(ctx)
		<-ctx.Done()
		purges.Close()
		engine.Close()
	}()
	n.stop = func() {
		n.change(func() { n.isStopped, n.isReady = true, false })
		cancel()
	}
	c.t.Cleanup(func() {
		n.stop()
		<-ended
	})
	return n
}

func (n *testNode) change(f func()) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	f()
}

// join adds a node, as a real one starts.
func (c *testCluster) join(change ...func(*Options)) *testNode {
	n := c.add(change...)
	n.Join(c.t.Context())
	n.change(func() { n.isReady = !n.isStopped })
	return n
}

// tryLeave stops a node gracefully.
func (n *testNode) tryLeave() error {
	n.change(func() { n.isReady = false })
	n.BeginLeave()
	time.Sleep(time.Second) // the grace period
	err := n.Leave()
	time.Sleep(100 * time.Millisecond) // for the requests in flight
	n.change(func() { n.hasLeft = true })
	n.stop()
	return err
}

func (n *testNode) leave() {
	if err := n.tryLeave(); err != nil {
		n.c.t.Error(err)
	}
}

// restart stops all nodes at once, calls meanwhile, and starts as many new ones. It returns the first of those.
func (c *testCluster) restart(meanwhile func()) *testNode {
	old := c.running()
	var stops sync.WaitGroup
	for _, n := range old {
		stops.Go(n.leave)
	}
	stops.Wait()
	meanwhile()
	for range old {
		c.join()
	}
	c.settle()
	return c.running()[0]
}

// settle waits until all running nodes are members of an active leader, which has a backup if it can.
func (c *testCluster) settle() {
	c.t.Helper()
	isUnsettled := func(n *testNode) bool {
		role, holders := n.Status()
		n.mu.Lock()
		defer n.mu.Unlock()
		isWaiting := n.leader != nil && time.Now().Before(n.leader.active)
		isWhole := len(holders) == min(2, len(c.running())) && len(n.roster.Members) == len(c.running())
		return role == "" || isWaiting || (role != Apart && !isWhole) || !n.view.Load().serves(time.Now())
	}
	for began := time.Now(); slices.ContainsFunc(c.running(), isUnsettled); time.Sleep(tickEvery) {
		if time.Since(began) > time.Minute {
			c.t.Errorf("the cluster does not settle: %+v", c.running()[0].currentRoster())
			return
		}
	}
}

// withRole returns the first running node that has a role, or nil.
func (c *testCluster) withRole(wanted Role) *testNode {
	for _, n := range c.running() {
		if role, _ := n.Status(); role == wanted {
			return n
		}
	}
	return nil
}

// running returns the nodes that have not stopped.
func (c *testCluster) running() []*testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return n.isStopped })
}

// copyStore copies the store's records, and returns the function that puts them back.
func (c *testCluster) copyStore() (restore func()) {
	ctx := c.t.Context()
	read := func() map[proto.Key][]byte {
		all := map[proto.Key][]byte{}
		err := c.store.Snapshot(ctx, func(key proto.Key, value []byte, _ time.Time) error {
			all[key] = slices.Clone(value)
			return nil
		})
		if err != nil {
			c.t.Error(err)
		}
		return all
	}
	copied := read()
	return func() {
		var errs []error
		for key := range read() {
			if copied[key] == nil {
				errs = append(errs, c.store.Store.Delete(ctx, key, store.Any))
			}
		}
		for key, value := range copied {
			_, err := c.store.Store.Put(ctx, key, value, store.PutOptions{CAS: store.Any, TTL: store.Forever})
			errs = append(errs, err)
		}
		if err := errors.Join(errs...); err != nil {
			c.t.Error(err)
		}
	}
}

// reportRollback tells the running nodes of a rollback, as their monitors do.
func (c *testCluster) reportRollback() {
	lost := time.Now()
	for _, n := range c.running() {
		n.opts.Purges.PurgeBefore(lost)
		n.RolledBack()
	}
}

// cut breaks links in both directions, until the caller calls heal.
func (c *testCluster) cut(links ...link) (heal func()) {
	count := func(step int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, l := range links {
			c.cuts[l] += step
			c.cuts[link{l.to, l.from}] += step
		}
	}
	count(1)
	return func() { count(-1) }
}

// partition separates some nodes from the others, but not from the store.
func (c *testCluster) partition(side ...*testNode) (heal func()) {
	var links []link
	for _, other := range c.running() {
		for _, n := range side {
			if !slices.Contains(side, other) {
				links = append(links, link{n, other})
			}
		}
	}
	return c.cut(links...)
}

// cutStore separates nodes from the store.
func (c *testCluster) cutStore(nodes ...*testNode) (heal func()) {
	var links []link
	for _, n := range nodes {
		links = append(links, link{from: n})
	}
	return c.cut(links...)
}

// pause freezes nodes at their next tick, message or use of the store.
func (c *testCluster) pause(nodes ...*testNode) (resume func()) {
	resumed := make(chan struct{})
	for _, n := range nodes {
		n.change(func() { n.resumed = resumed })
	}
	resume = sync.OnceFunc(func() { close(resumed) })
	c.t.Cleanup(resume)
	return resume
}

func (n *testNode) awaitResume() {
	n.c.mu.Lock()
	resumed := n.resumed
	n.c.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

// isPaused is called with c.mu held.
func (n *testNode) isPaused() bool {
	select {
	case <-n.resumed:
		return false
	default:
		return n.resumed != nil
	}
}

func (c *testCluster) wait() {
	if c.delay != nil {
		time.Sleep(c.delay())
	}
}

// travel carries a message of n's, in either direction. If the link is cut, it fails after a timeout.
func (n *testNode) travel(ctx context.Context, l link) error {
	n.c.mu.Lock()
	slow := n.c.slow[l]
	n.c.mu.Unlock()
	time.Sleep(slow)
	n.c.wait()
	n.awaitResume()
	n.c.mu.Lock()
	isCut, hasStopped := n.c.cuts[l] > 0, n.isStopped
	n.c.mu.Unlock()
	if isCut {
		_ = clock.Sleep(ctx, unansweredFor)
	}
	if isCut || hasStopped {
		return cluster.ErrUnreachable
	}
	return nil
}

const unansweredFor = 3 * time.Second

// Invoke implements cluster.Caller. A paused node runs the call when it resumes, even if its caller has given up.
func (n *testNode) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	i, _ := strconv.Atoi(member)
	n.c.mu.Lock()
	peer := n.c.nodes[i]
	n.c.mu.Unlock()
	if !n.opts.Gossips || !peer.opts.Gossips {
		return nil, cluster.ErrUnreachable
	}
	var reply []byte
	var failure error
	done := make(chan struct{})
	n.c.calls.Go(func() {
		defer close(done)
		if failure = n.travel(ctx, link{n, peer}); failure != nil {
			return
		}
		if failure = peer.travel(ctx, link{peer, peer}); failure != nil {
			return
		}
		reply, failure = peer.mux.Serve(n.c.t.Context(), m.Name, body)
		failure = errors.Join(failure, peer.travel(ctx, link{peer, n}))
	})
	defer n.awaitResume()
	select {
	case <-done:
		return reply, failure
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// listRegistered implements Options.Registered. As in package liveness, a node counts while gossip reaches it.
func (n *testNode) listRegistered() map[proto.Sender]proto.Caching {
	n.awaitResume()
	c, now := n.c, time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cuts[link{from: n}] > 0 {
		return n.registered
	}
	n.seen = now
	n.registered = map[proto.Sender]proto.Caching{}
	for node, caching := range c.foreign {
		n.registered[node] = caching
	}
	for _, peer := range c.nodes {
		isReached := !peer.isStopped && !peer.isPaused() && c.cuts[link{n, peer}] == 0 && peer.opts.Gossips
		if peer.opts.Serves && !peer.hasLeft && (isReached || now.Sub(peer.seen) < registrationTTL) {
			n.registered[peer.opts.Self] = peer.caching
		}
	}
	return n.registered
}

// isUnreachable implements Options.Unreachable.
func (n *testNode) isUnreachable(peer proto.Sender) bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	other := n.c.nodes[peer.Incarnation-1]
	return other.isStopped && !other.isPoweredOff
}
