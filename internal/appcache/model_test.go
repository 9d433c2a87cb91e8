package appcache

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/proto"
)

var (
	historySeed = flag.Uint64("history.seed", 0, "the first seed of the generated histories")
	historyRuns = flag.Uint64("history.runs", 2, "how many histories of each kind run")
)

// history is a run of random requests on a few keys, half of which are counters.
type history struct {
	t         *testing.T
	cluster   *testCluster
	keys      []string
	counters  atomic.Int64
	restarts  atomic.Int64 // of all nodes at once
	attempts  sync.WaitGroup
	hasFaults bool
	// A history with few reads keeps its values private, and one with few removals keeps its claims.
	readPercent, removePercent int
	// With sticky processes, a partitioned node does not learn of the other side's purges from their epochs.
	sticky bool

	mu     sync.Mutex
	events map[string]register
}

func (h *history) isCounter(key string) bool { return slices.Index(h.keys, key)%2 == 1 }

func (h *history) record(e event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e.end = time.Now()
	h.events[e.key] = append(h.events[e.key], e)
}

// serving returns the nodes that clients call.
func (c *testCluster) serving() []*testNode {
	nodes := c.running()
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(nodes, func(n *testNode) bool { return n.states[len(n.states)-1].state != proto.Ready })
}

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(random.Int64N(int64(most-least)))
}

func (c *testCluster) ownerOf(key string) *testNode {
	names := []string{"0", "1", "2"}
	return c.nodes[slices.Index(names, cluster.Owner(names, key))]
}

func changeOwners(h *history, random *rand.Rand) {
	c := h.cluster
	if nodes := c.running(); len(nodes) > 2+random.IntN(2) {
		nodes[random.IntN(len(nodes))].leave()
	} else {
		c.join(between(random, 0, time.Second))
	}
}

func injectFault(h *history, random *rand.Rand) {
	c := h.cluster
	nodes := c.running()
	victim := nodes[random.IntN(len(nodes))]
	switch random.IntN(6) {
	case 0:
		changeOwners(h, random)
	case 1:
		victim.stop()
		time.Sleep(between(random, 0, time.Second))
		c.join(0)
	default:
		defer c.isolate(victim, random.IntN(2) == 0, between(random, 0, 2*time.Second))()
		time.Sleep(between(random, time.Second, 6*time.Second))
	}
}

// isolateOwner partitions the owner of the hot key. A compaction may hide its claim, before or meanwhile.
func isolateOwner(h *history, random *rand.Rand) {
	c, owner := h.cluster, h.cluster.ownerOf(h.keys[0])
	others := slices.DeleteFunc(c.running(), func(n *testNode) bool { return n == owner })
	floodsBefore := random.IntN(2) == 0
	if floodsBefore {
		c.flood(owner)
		for _, n := range others {
			_ = n.Invalidate(h.t.Context(), tenant, InvalidateRequest{Scopes: []string{teaTag}})
		}
	}
	defer c.isolate(owner, false, between(random, 0, time.Second))()
	if !floodsBefore && random.IntN(2) == 0 {
		c.flood(others[0])
	}
	time.Sleep(between(random, time.Second, 5*time.Second))
}

// restartAll restarts all nodes, perhaps on an older copy of the store, whose epochs are then used again. That copy is
// from before each process's last check, because nobody could notice a later one. Or it invalidates more than a carried
// check can list.
func restartAll(h *history, random *rand.Rand) {
	c := h.cluster
	burst := invalidations(articles, random.IntN(1e6), 2*maxCarried)[0]
	if random.IntN(3) == 0 {
		_ = c.running()[0].Invalidate(h.t.Context(), tenant, burst)
		return
	}
	restore := c.copyStore()
	_ = c.running()[0].Invalidate(h.t.Context(), tenant, InvalidateRequest{Scopes: []string{teaTag}})
	time.Sleep(5 * time.Second)
	epoch := c.running()[0].checkFrom(Position{}).Epoch
	h.restarts.Add(1)
	c.restart(func() {
		if random.IntN(2) == 0 {
			return
		}
		restore()
		early := c.add()
		for early.checkFrom(Position{}).Epoch < epoch+10 {
			_ = early.Invalidate(h.t.Context(), tenant, InvalidateRequest{Scopes: []string{teaTag}})
		}
		early.stop()
	})
}

// flood makes a node purge more scopes than the nodes remember.
func (c *testCluster) flood(n *testNode) {
	for range 60 {
		var scopes []string
		for range 10 {
			scopes = append(scopes, keyScope(rand.Int()))
		}
		_, _ = n.opts.Purges.Purge(c.t.Context(), Space(tenant), scopes...)
	}
}

type historyKind struct {
	name           string
	maxGenerations int
	use            func(*process)
	disturb        func(*history, *rand.Rand) // is called now and then
	checks         []check
}

type check struct {
	violation string
	find      func(register) int
}

// runHistory runs eight processes for 45 seconds, which outlasts resultLifetime.
func runHistory(t *testing.T, seed uint64, kind historyKind) *history {
	random := rand.New(rand.NewPCG(seed, 0))
	c := &testCluster{t: t, maxBytes: 64 << 20, maxGenerations: kind.maxGenerations}
	c.delay = func() time.Duration { return time.Microsecond + rand.N(2*time.Millisecond) }
	h := &history{
		t: t, cluster: c.start(3), events: map[string]register{}, hasFaults: len(kind.checks) == 1,
		readPercent: 20 + random.IntN(70), removePercent: random.IntN(6) * random.IntN(6), sticky: seed%2 == 1,
	}
	for i := range 6 {
		h.keys = append(h.keys, keyScope(fmt.Sprint(seed, i)))
	}
	until := time.Now().Add(45 * time.Second)
	var processes sync.WaitGroup
	for i := range uint64(8) {
		p := &process{
			history: h, name: fmt.Sprint("p", i), random: rand.New(rand.NewPCG(seed, i+1)),
			generations: map[string]uint64{}, kept: map[string]keptValue{}, lastRead: map[string]string{},
			fills: map[string]chan fillResult{},
		}
		processes.Go(func() { p.run(until, kind.use) })
	}
	for time.Now().Before(until) {
		time.Sleep(between(random, 0, 3*time.Second))
		kind.disturb(h, random)
	}
	processes.Wait()
	h.attempts.Wait()
	return h
}

// Each key must act like a register. The seed decides the requests and the faults, but not their exact timing. The
// patches in testdata/faults each remove one rule, and must fail this test.
func TestHistoriesMatchRegister(t *testing.T) {
	testkit.Exhaustive(t)
	old := check{"an old value", register.findOldValue}
	vanished := check{"a failure, or a vanished value", register.findVanishedValue}
	dropped := check{"a needless drop", register.findNeedlessDrop}
	for _, kind := range []historyKind{
		{"calm", 4096, (*process).useRandomly, func(*history, *rand.Rand) {}, []check{old, vanished, dropped}},
		{"moves", 32, (*process).useRandomly, changeOwners, []check{old, vanished}},
		{"faults", 32, (*process).useRandomly, injectFault, []check{old}},
		{"restarts", 4096, (*process).useRandomly, restartAll, []check{old}},
		{"claims", 32, (*process).useHotKey, isolateOwner, []check{old}},
	} {
		for seed := *historySeed; seed < *historySeed+*historyRuns && !t.Failed(); seed++ {
			t.Run(fmt.Sprint(kind.name, "/seed", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					h, hits := runHistory(t, seed, kind), 0
					for _, events := range h.events {
						for _, c := range kind.checks {
							if i := c.find(events); i >= 0 {
								t.Fatalf("%s: %v, in\n%s", c.violation, events[i], events.around(i))
							}
						}
						isNoHit := func(e event) bool { return e.op != "get" || e.value == "" }
						hits += len(slices.DeleteFunc(events, isNoHit))
					}
					if hits < 20 {
						t.Errorf("%d hits, want a history that reads values", hits)
					}
				})
			})
		}
	}
}
