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

	"klatch/internal/testkit"
	"klatch/proto"
)

var (
	historySeed = flag.Uint64("history.seed", 0, "the first seed of the generated histories")
	historyRuns = flag.Uint64("history.runs", 2, "how many histories of each kind run")
)

// history is a run of random requests on a few keys, half of which are counters.
type history struct {
	t        *testing.T
	cluster  *testCluster
	size     int // the number of nodes that it returns to
	keys     []string
	counters atomic.Int64
	restarts atomic.Int64 // of all nodes at once
	attempts sync.WaitGroup
	faults   sync.WaitGroup
	isLossy  bool // several faults may strike at once, so that written values may be lost
	// A history with few reads keeps its values private.
	readPercent, removePercent int
	// With sticky processes, a partitioned node does not learn of the other side's purges from their epochs.
	sticky bool

	mu      sync.Mutex
	events  map[string]register
	restore func() // puts an older copy of the store back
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
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return !n.isReady })
}

func between(random *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(random.Int64N(int64(most-least)))
}

// victim returns a running node, which is most often a holder.
func (h *history) victim(random *rand.Rand) *testNode {
	if n := h.cluster.withRole([]Role{Leader, Leader, Backup, Member}[random.IntN(4)]); n != nil {
		return n
	}
	nodes := h.cluster.running()
	return nodes[random.IntN(len(nodes))]
}

// changeMembers lets one or two nodes leave or join, and does not wait for the copies.
func changeMembers(h *history, random *rand.Rand) {
	var changes sync.WaitGroup
	defer changes.Wait()
	first, second := h.victim(random), h.victim(random)
	switch running := len(h.cluster.running()); {
	case running > 2 && first != second && random.IntN(3) == 0:
		changes.Go(first.leave)
		changes.Go(second.leave)
	case running > h.size-random.IntN(2):
		first.leave()
	default:
		for range 1 + random.IntN(2) {
			changes.Go(func() { h.cluster.join() })
		}
	}
}

// injectFault injects one fault, and returns when it has ended.
func injectFault(h *history, random *rand.Rand) {
	c, victim, lasts := h.cluster, h.victim(random), between(random, 500*time.Millisecond, 7*time.Second)
	switch random.IntN(9) {
	case 0:
		victim.change(func() { victim.isPoweredOff = random.IntN(2) == 0 })
		c.join()
		victim.stop()
	case 1:
		joiner := c.add()
		go joiner.Join(h.t.Context())
		time.Sleep(between(random, 0, 40*time.Millisecond))
		joiner.stop()
	case 2, 3:
		defer c.pause(victim)()
	case 4:
		defer c.partition(victim)()
	case 5:
		defer c.partition(victim, h.victim(random))()
	case 6:
		if other := h.victim(random); other != victim {
			defer c.cut(link{victim, other})()
		}
	case 7:
		defer c.cutStore(victim)()
	default:
		defer c.cutStore(c.running()...)()
	}
	time.Sleep(lasts)
}

// injectOneFault also lets the cluster recover. A rollback may go back beyond earlier faults.
func injectOneFault(h *history, random *rand.Rand) {
	c := h.cluster
	switch n := random.IntN(10); {
	case h.restore == nil:
		h.restore = c.copyStore()
	case n == 0 && !slices.ContainsFunc(c.running(), (*testNode).hasLapsed):
		h.restore()
		time.Sleep(between(random, 0, 2*time.Second))
		c.reportRollback()
	case n == 1:
		c.join()
		h.victim(random).leave()
	default:
		injectFault(h, random)
	}
	c.settle()
}

func (n *testNode) hasLapsed() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.lapsed) < doubtFor
}

// injectManyFaults does not wait for the fault to end. It may also slow a link down, so that a message arrives late.
func injectManyFaults(h *history, random *rand.Rand) {
	c, own := h.cluster, rand.New(rand.NewPCG(random.Uint64(), 0))
	h.faults.Go(func() {
		switch victim := h.victim(own); own.IntN(6) {
		case 0:
			c.join()
			_ = victim.tryLeave() // it may be the only holder, and be cut off
		case 1, 2:
			slow := link{from: victim}
			if own.IntN(3) > 0 {
				slow.to = h.victim(own)
			}
			victim.change(func() { c.slow[slow] = between(own, 100*time.Millisecond, 3*time.Second) })
			time.Sleep(between(own, time.Second, 4*time.Second))
			victim.change(func() { delete(c.slow, slow) })
		default:
			injectFault(h, own)
		}
	})
}

// restartAll restarts all nodes. Or it invalidates more than a carried check can list.
func restartAll(h *history, random *rand.Rand) {
	c := h.cluster
	if random.IntN(3) == 0 {
		burst := invalidations(articles, random.IntN(1e6), 2*maxCarried)[0]
		_, _ = c.running()[0].Invalidate(h.t.Context(), tenant, burst)
		return
	}
	h.restarts.Add(1)
	c.restart(func() { time.Sleep(between(random, 0, time.Second)) })
}

// changeApartNodes lets the nodes without gossip shrink to one and grow again, or compacts their purges.
func changeApartNodes(h *history, random *rand.Rand) {
	c, victim := h.cluster, h.victim(random)
	switch n := random.IntN(5); {
	case n == 0:
		for _, call := range invalidations(articles, random.IntN(1e6), 200) {
			_, _ = victim.Invalidate(h.t.Context(), tenant, call)
		}
	case n == 1:
		defer c.pause(victim)()
		time.Sleep(between(random, time.Second, 6*time.Second))
	case len(c.running()) > 1+random.IntN(2):
		_ = victim.tryLeave() // a leader loses its written values if another node has just started
	default:
		c.caching = proto.CachingWithoutGossip
		if n == 2 {
			c.caching = proto.CachingWithGossip
		}
		c.join()
	}
}

type historyKind struct {
	name    string
	disturb func(*history, *rand.Rand) // is called now and then
	checks  []check
}

type check struct {
	violation string
	find      func(register) int
}

// runHistory runs eight processes for 45 seconds, which outlasts resultLifetime. Unless the history is lossy, three
// more count under a lock.
func runHistory(t *testing.T, seed uint64, kind historyKind) *history {
	random := rand.New(rand.NewPCG(seed, 0))
	c := &testCluster{t: t, maxBytes: 64 << 20}
	if kind.name == "apart" {
		c.caching = proto.CachingWithoutGossip
	}
	c.delay = func() time.Duration { return time.Microsecond + rand.N(2*time.Millisecond) }
	h := &history{
		t: t, size: 3 + 2*int(seed%2), events: map[string]register{}, isLossy: len(kind.checks) == 1,
		readPercent: 20 + random.IntN(70), removePercent: random.IntN(6) * random.IntN(6), sticky: random.IntN(2) == 0,
	}
	h.cluster = c.start(h.size)
	for i := range 6 {
		h.keys = append(h.keys, keyScope(fmt.Sprint(seed, i)))
	}
	if !h.isLossy {
		c.nodes[0].beginCounting().write(Set, totalKey, "0", "stored")
	}
	until := time.Now().Add(45 * time.Second)
	var processes sync.WaitGroup
	var counted counts
	for i := range uint64(11) {
		p := &process{
			history: h, name: fmt.Sprint("p", i), random: rand.New(rand.NewPCG(seed, i+1)),
			generations: map[string]uint64{}, kept: map[string]keptValue{}, lastRead: map[string]string{},
			fills: map[string]chan fillResult{},
		}
		if i < 8 {
			p.cache = products
			processes.Go(func() { p.run(until, (*process).useRandomly) })
		} else if !h.isLossy {
			p.cache = locks
			processes.Go(func() { p.run(until, counted.countUnderLock) })
		}
	}
	for time.Now().Before(until) {
		time.Sleep(between(random, 0, 3*time.Second))
		kind.disturb(h, random)
	}
	h.faults.Wait()
	processes.Wait()
	h.attempts.Wait()
	if !h.isLossy {
		counted.verify(c.running()[0].beginCounting())
	} else if kind.name != "apart" {
		c.settle()
	}
	return h
}

// Each key must act like a register. The seed decides the requests and the faults, but not their exact timing. The
// patches in testdata/faults each remove one rule, and must fail this test or the one that they name.
func TestHistoriesMatchRegister(t *testing.T) {
	testkit.Exhaustive(t)
	old := check{"an old value", register.findOldValue}
	vanished := check{"a failure, or a vanished value", register.findVanishedValue}
	dropped := check{"a needless drop", register.findNeedlessDrop}
	for _, kind := range []historyKind{
		{"calm", func(*history, *rand.Rand) {}, []check{old, vanished, dropped}},
		{"moves", changeMembers, []check{old, vanished, dropped}},
		{"fault", injectOneFault, []check{old, vanished}},
		{"restarts", restartAll, []check{old, vanished}},
		{"faults", injectManyFaults, []check{old}},
		{"apart", changeApartNodes, []check{old}},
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
					if hits < 10 {
						t.Errorf("%d hits, want a history that reads values", hits)
					}
				})
			})
		}
	}
}
