//go:build e2e && linux

package lifecycle

import (
	"context"
	"crypto/rand"
	"errors"
	random "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
)

// stalenessBound is how long after an acknowledged write a node may serve the old state (docs/reference/guarantees.md).
const stalenessBound = 3 * time.Second

// clients exercises all of a site's APIs and checks each response against a model. Writes go to ready nodes, as they
// would through a load balancer. Reads go to every node, because a Go application does not check its own node's
// /readyz.
type clients struct {
	site        *site
	counters    []*counter
	churns      []*churn
	finalChecks []func() // run when the clients have stopped

	active  sync.RWMutex    // read-locked during each client step; write-locked to pause the clients
	ctx     context.Context // canceled by stop
	stop    context.CancelFunc
	running sync.WaitGroup

	acknowledged, failed, reads atomic.Int64
}

// workload starts some clients, and registers their checks.
type workload func(*clients)

func newClients(s *site) *clients {
	ctx, stop := context.WithCancel(s.t.Context())
	c := &clients{site: s, ctx: ctx, stop: stop}
	s.t.Cleanup(c.running.Wait)
	return c
}

func (c *clients) start(workloads ...workload) {
	for _, start := range workloads {
		start(c)
	}
}

// repeat calls step until the clients stop, with random pauses whose mean is interval.
func (c *clients) repeat(interval time.Duration, step func()) {
	c.running.Go(func() {
		for clock.Sleep(c.ctx, interval/2+random.N(interval)) == nil {
			if c.active.TryRLock() {
				step()
				c.active.RUnlock()
			}
		}
	})
}

// addCounters creates counters, and starts a writer and a reader for each.
func (c *clients) addCounters(constructors ...func(*site, *process) counterAPI) {
	for _, create := range constructors {
		k := &counter{clients: c, api: create(c.site, c.site.servers()[0].process)}
		c.counters = append(c.counters, k)
		c.repeat(time.Second, k.increment)
		c.repeat(700*time.Millisecond, func() { _ = k.read(c.anyNode(), false) }) // only the checks matter
	}
}

// deletions is a workload that deletes records that every node has cached.
func deletions(c *clients) {
	for _, api := range churnAPIs {
		k := &churn{clients: c, api: api}
		c.churns = append(c.churns, k)
		c.repeat(2*time.Second, k.create)
		c.repeat(2*time.Second, k.remove)
		c.repeat(500*time.Millisecond, k.read)
	}
	c.repeat(500*time.Millisecond, (&toggle{clients: c}).step)
}

// contendedCounter is a workload in which three clients increment one attribute through the Go middleware, which must
// lock the session. A value that is acknowledged twice means that the lock had two holders, or that a write was lost.
func contendedCounter(c *clients) {
	cookie := c.site.newCookie(c.anyNode())
	var savedBy sync.Map // from value to node name
	var saved atomic.Int64
	increment := func() {
		p := c.readyNode()
		if p == nil {
			return
		}
		value, err := addInSession(p, cookie, 50*time.Millisecond)
		if !c.count(err) {
			return
		}
		saved.Add(1)
		if other, repeated := savedBy.LoadOrStore(value, p.name); repeated {
			c.site.violation("%s and %s both incremented a locked attribute to %d", other, p.name, value)
		}
	}
	for range 3 {
		c.repeat(300*time.Millisecond, increment)
	}
	c.finalChecks = append(c.finalChecks, func() { c.site.check(atLeast("locked increments", saved.Load(), 2)) })
}

// anyNode returns a random running node, or nil.
func (c *clients) anyNode() *process { return anyOf(c.site.processes()) }

// readyNode returns a random ready node, or nil.
func (c *clients) readyNode() *process {
	return anyOf(slices.DeleteFunc(c.site.processes(), func(p *process) bool { return !p.ready.Load() }))
}

func anyOf[T any](list []T) (item T) {
	if len(list) > 0 {
		item = list[random.IntN(len(list))]
	}
	return item
}

// everyNode calls f for all running nodes concurrently.
func (c *clients) everyNode(f func(*process)) {
	var calls sync.WaitGroup
	for _, p := range c.site.processes() {
		calls.Go(func() { f(p) })
	}
	calls.Wait()
}

// count records the outcome of a write, and reports whether it was acknowledged.
func (c *clients) count(err error) bool {
	if err != nil {
		c.failed.Add(1)
	} else {
		c.acknowledged.Add(1)
	}
	return err == nil
}

// verify reads each counter from the store, through a random node.
func (c *clients) verify() {
	c.site.t.Helper()
	for _, k := range c.counters {
		c.site.await("a read of "+k.api.name, func() error { return k.read(c.anyNode(), true) })
	}
}

// finish waits until every check has had something to check, stops the clients, and runs the final checks.
func (c *clients) finish() {
	for _, k := range c.counters {
		c.site.await("a write of "+k.api.name, func() error {
			return atLeast("acknowledged value", int64(k.floor(time.Now())), 1)
		})
	}
	for _, k := range c.churns {
		c.site.await("a check of "+k.api.name, func() error {
			return atLeast("deleted records read after the staleness bound", k.checked.Load(), 1)
		})
	}
	c.stop()
	c.running.Wait()
	c.verify()
	for _, check := range c.finalChecks {
		check()
	}
	c.site.logf("writes: %d acknowledged, %d failed or ambiguous; reads checked: %d",
		c.acknowledged.Load(), c.failed.Load(), c.reads.Load())
}

// paused calls f while no client has a request in flight. The nodes' probe writes continue.
func (c *clients) paused(f func()) {
	c.active.Lock()
	defer c.active.Unlock()
	f()
}

// checkpoint returns a function that rewinds the model to its current state, for actions that roll back the store. Call
// both while the clients are paused.
func (c *clients) checkpoint() (rollBack func()) {
	var states []counterState
	for _, k := range c.counters {
		states = append(states, k.counterState)
	}
	return func() {
		for i, k := range c.counters {
			k.counterState = states[i]
		}
		for _, k := range c.churns {
			k.live, k.deleted = nil, nil
		}
	}
}

// verifyCaches reads each counter through every node, from its cache if it has an entry.
func (c *clients) verifyCaches() {
	c.site.t.Helper()
	for _, k := range c.counters {
		for _, p := range c.site.processes() {
			c.site.await("a read of "+k.api.name, func() error { return k.read(p, false) })
		}
	}
}

// counter is a record incremented by a single client. Increments commute, so even a request that executes long after
// its client gave up cannot legitimately lower the value.
type counter struct {
	clients *clients
	api     counterAPI

	mu sync.Mutex // guards counterState
	counterState
}

type counterState struct {
	attempts int    // upper bound of the value
	history  []ack  // acknowledged values, ascending
	retry    string // idempotency key of the last increment, until it is acknowledged
}

type ack struct {
	value int
	at    time.Time
	by    string
}

// floor returns the highest value that was acknowledged before t.
func (k *counter) floor(t time.Time) int { return k.lastBefore(t).value }

func (k *counter) lastBefore(t time.Time) ack {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range slices.Backward(k.history) {
		if a.at.Before(t) {
			return a
		}
	}
	return ack{}
}

func (k *counter) increment() {
	p := k.clients.readyNode()
	if p == nil {
		return
	}
	floor := k.floor(time.Now())
	k.mu.Lock()
	if k.retry == "" || !k.api.idempotent {
		k.attempts++
		k.retry = rand.Text()
	}
	key, attempts := k.retry, k.attempts
	k.mu.Unlock()

	value, err := k.api.increment(p, key)
	if errors.Is(err, errNotFound) {
		k.clients.site.violation("%s is lost: %v", k.api.name, err)
	}
	if !k.clients.count(err) {
		return
	}
	if value <= floor {
		k.clients.site.violation("%s: lost write: increment on %s = %d, but %d was acknowledged before",
			k.api.name, p.name, value, floor)
	}
	if value > attempts {
		k.clients.site.violation("%s: write applied twice: increment on %s = %d after %d attempts",
			k.api.name, p.name, value, attempts)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history, k.retry = append(k.history, ack{value, time.Now(), p.name}), ""
}

// read checks the value served by a node. It returns an error if the read fails.
func (k *counter) read(p *process, latest bool) error {
	if p == nil {
		return errors.New("no node runs")
	}
	visible := time.Now()
	if !latest || !k.api.hasLatest {
		visible = visible.Add(-stalenessBound)
	}
	value, err := k.api.read(p, latest)
	if errors.Is(err, errNotFound) {
		k.clients.site.violation("%s is lost: %v", k.api.name, err)
	}
	if err != nil {
		return err
	}
	k.clients.reads.Add(1)
	if want := k.lastBefore(visible); value < want.value {
		k.clients.site.violation("%s: stale or lost: read on %s (latest: %v) = %d, but %s acknowledged %d %s ago",
			k.api.name, p.name, latest, value, want.by, want.value, time.Since(want.at).Round(time.Millisecond))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if value > k.attempts {
		k.clients.site.violation("%s: read on %s = %d, want at most %d", k.api.name, p.name, value, k.attempts)
	}
	return nil
}

// churn creates records, has every node cache them, and deletes them a few seconds later. Whenever a fault begins, all
// nodes therefore cache records that will be deleted during it.
type churn struct {
	clients *clients
	api     churnAPI
	checked atomic.Int64

	mu      sync.Mutex // guards the fields below
	live    []string
	deleted []deletion // the most recent ones
}

type deletion struct {
	id string
	at time.Time
}

const churnDepth = 5 // how many live and deleted records to track

func (k *churn) create() {
	k.mu.Lock()
	full := len(k.live) > 2*churnDepth
	k.mu.Unlock()
	p := k.clients.readyNode()
	if p == nil || full {
		return
	}
	id, err := k.api.create(p)
	if !k.clients.count(err) {
		return
	}
	k.clients.everyNode(func(p *process) { _ = k.api.read(p, id) }) // a failed read just leaves no cache entry
	k.mu.Lock()
	defer k.mu.Unlock()
	k.live = append(k.live, id)
}

func (k *churn) remove() {
	p := k.clients.readyNode()
	k.mu.Lock()
	if p == nil || len(k.live) <= churnDepth {
		k.mu.Unlock()
		return
	}
	id := k.live[0]
	k.live = k.live[1:]
	k.mu.Unlock()

	err := k.api.remove(p, id)
	if errors.Is(err, errNotFound) {
		k.clients.site.violation("%s: an acknowledged record is lost: %v", k.api.name, err)
	}
	if k.clients.count(err) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.deleted = append(k.deleted[max(0, len(k.deleted)-churnDepth):], deletion{id, time.Now()})
	}
}

func (k *churn) read() {
	k.mu.Lock()
	d := anyOf(k.deleted)
	k.mu.Unlock()
	if p := k.clients.anyNode(); p != nil && d.id != "" && time.Since(d.at) > stalenessBound {
		k.checked.Add(1)
		k.clients.reads.Add(1)
		if k.api.read(p, d.id) == nil {
			k.clients.site.violation("%s: %s serves %s, whose deletion was acknowledged %s ago",
				k.api.name, p.name, d.id, time.Since(d.at).Round(time.Millisecond))
		}
	}
}

// toggle tests writes that look like no-ops. It deletes a newly created Redis key through a node that holds a negative
// cache entry for it.
type toggle struct {
	clients *clients
	key     string // missing key with negative cache entries; empty if the next step must pick one
}

func (k *toggle) step() {
	c, key := k.clients, k.key
	if k.key = ""; key == "" {
		k.key = c.cacheAbsence()
	} else if writer, deleter := c.readyNode(), c.anyNode(); writer != nil && deleter != nil {
		c.createAndDelete(key, writer, deleter)
	}
}

// cacheAbsence returns a new Redis key for which every node has a negative cache entry.
func (c *clients) cacheAbsence() (key string) {
	key = "toggle:" + rand.Text()
	c.everyNode(func(p *process) { _, _ = p.redis(probeTimeout, "EXISTS", key) }) // only fills the cache
	return key
}

// createAndDelete creates a Redis key on one node and deletes it on another. The deletion must fail or find the key.
func (c *clients) createAndDelete(key string, writer, deleter *process) {
	if _, err := writer.redis(requestTimeout, "INCR", key); c.count(err) {
		c.deleteExisting(key, writer, deleter)
	}
}

// deleteOnceVisible is like createAndDelete, but deletes the key as soon as the writer serves it. Behind a partition,
// the acknowledgment would be too late, because it waits until the deleter bypasses its cache.
func (c *clients) deleteOnceVisible(key string, writer, deleter *process) {
	created := make(chan error, 1)
	go func() {
		_, err := writer.redis(requestTimeout, "INCR", key)
		created <- err
	}()
	for done := false; !done; time.Sleep(10 * time.Millisecond) {
		done = len(created) > 0
		if found, err := writer.redis(probeTimeout, "EXISTS", key); err == nil && found == 1 {
			c.deleteExisting(key, writer, deleter)
			break
		}
	}
	c.count(<-created)
}

func (c *clients) deleteExisting(key string, writer, deleter *process) {
	if deleted, err := deleter.redis(probeTimeout, "DEL", key); c.count(err) && deleted != 1 {
		c.site.violation("DEL on %s = %d, but %s has created the key", deleter.name, deleted, writer.name)
	}
}
