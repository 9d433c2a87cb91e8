package embedding

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/nodetest"
	"klatch/store"
)

// storeFaults are the ways in which a store can fail an invalidation.
var storeFaults = []struct {
	name   string
	inject func(link *fake.Store)
}{
	{"down", func(link *fake.Store) { link.Inject(allMethods, fake.Fail(store.ErrUnavailable)) }},
	{"hanging", func(link *fake.Store) { link.Inject(allMethods, hang) }},
	{"read-only", func(link *fake.Store) { link.Inject(fake.Put|fake.Transact, fake.Fail(store.ErrUnavailable)) }},
}

// forEachFailedInvalidation runs a scenario for each fault, with another kind of invalidation each time, on three nodes
// that have cached the price 0. fail applies the fault to some nodes' links to the store, changes the price to 1, and
// lets the first node invalidate it.
func forEachFailedInvalidation(t *testing.T, scenario func(t *testing.T, c retryCluster, fail func(nodes ...int))) {
	for i, fault := range storeFaults {
		t.Run(fault.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newRetryCluster(t)
				scenario(t, c, func(nodes ...int) {
					for _, node := range nodes {
						fault.inject(nodetest.Shared.Links[node].Store)
					}
					c.source.Cents.Store(1)
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					defer cancel()
					if invalidations[i](ctx, c.caches[0], "0") == nil {
						t.Fatal("an invalidation succeeded without the store")
					}
				})
			})
		})
	}
}

type retryCluster struct {
	network *netsim.Network
	nodes   []*Node
	caches  []*Cache[string, nodetest.Price]
	source  *nodetest.Source
}

func newRetryCluster(t *testing.T) retryCluster {
	c := retryCluster{source: new(nodetest.Source)}
	c.network, c.nodes = nodetest.SimulatedCluster(t, nodetest.NewSharedStore(t), 3)
	t.Cleanup(func() { injectOnAllLinks(nil) })
	c.caches = nodetest.Caches(c.nodes, c.source, CacheOptions[string, nodetest.Price]{})
	wantCents(t, "at first", 0, c.caches...)
	return c
}

// closeFirst closes the first node. That fails, because it cannot deregister, so the test's cleanup must not repeat it.
func (c retryCluster) closeFirst() {
	_ = c.nodes[0].Close()
	c.nodes[0] = c.nodes[1]
}

// wantRecovery ends the outage, and checks that the caches have the new nodetest.Price, and keep it in memory again.
func (c retryCluster) wantRecovery(t *testing.T, caches ...*Cache[string, nodetest.Price]) {
	t.Helper()
	injectOnAllLinks(nil)
	time.Sleep(2 * time.Minute)
	wantCents(t, "after the outage", 1, caches...)
	c.source.Cents.Store(2)
	wantCents(t, "with the value cached again", 1, caches...)
}

// unstoredGauge is a metrics.Writer that looks for the problem invalidations-unstored.
type unstoredGauge struct {
	nodetest.OperationSum
	active bool
}

func (g *unstoredGauge) Gauge(name, _ string, n float64, labels ...string) {
	if name == "klatch_problem" && slices.Contains(labels, "invalidations-unstored") {
		g.active = n > 0
	}
}

func reportsUnstored(n *Node) bool {
	var gauge unstoredGauge
	nodetest.Inner(n).WriteMetrics(&gauge)
	return gauge.active
}

func TestFailedInvalidationOutlastsAnOutage(t *testing.T) {
	testkit.Exhaustive(t)
	forEachFailedInvalidation(t, func(t *testing.T, c retryCluster, fail func(...int)) {
		fail(0, 1, 2)
		wantCents(t, "after its own invalidation has failed", 1, c.caches[0])
		time.Sleep(10 * time.Millisecond)
		wantCents(t, "during the outage", 1, c.caches...)
		time.Sleep(time.Minute)
		for _, node := range c.nodes {
			if !reportsUnstored(node) {
				t.Errorf("%s reports no unstored invalidation during the outage", node.Name())
			}
		}
		c.wantRecovery(t, c.caches...)
		for _, node := range c.nodes {
			if reportsUnstored(node) {
				t.Errorf("%s still reports an unstored invalidation", node.Name())
			}
		}
	})
}

func TestFailedInvalidationOutlivesItsNode(t *testing.T) {
	testkit.Exhaustive(t)
	for name, broken := range map[string][]int{"one link": {0}, "all links": {0, 1, 2}} {
		t.Run(name+"/shutdown", func(t *testing.T) {
			forEachFailedInvalidation(t, func(t *testing.T, c retryCluster, fail func(...int)) {
				fail(broken...)
				c.closeFirst()
				c.wantRecovery(t, c.caches[1:]...)
			})
		})
		t.Run(name+"/crash", func(t *testing.T) {
			forEachFailedInvalidation(t, func(t *testing.T, c retryCluster, fail func(...int)) {
				fail(broken...)
				time.Sleep(10 * time.Millisecond)
				c.network.Crash(netsim.Addr(1))
				c.closeFirst()
				c.wantRecovery(t, c.caches[1:]...)
			})
		})
	}
}

func TestFailedInvalidationReachesThePeersAfterAPartition(t *testing.T) {
	testkit.Exhaustive(t)
	forEachFailedInvalidation(t, func(t *testing.T, c retryCluster, fail func(...int)) {
		for _, peer := range []int{2, 3} {
			c.network.Cut(netsim.Addr(1), netsim.Addr(peer))
			c.network.Cut(netsim.Addr(peer), netsim.Addr(1))
		}
		fail(0)
		time.Sleep(time.Minute)
		wantCents(t, "during the partition", 0, c.caches[1:]...)
		c.network.Heal()
		time.Sleep(time.Minute)
		wantCents(t, "while the first node still lacks the store", 1, c.caches...)
	})
}

// Without its store, the first node cannot verify that the second shares it.
func TestFailedInvalidationReachesAPeerThatJoinsDuringTheOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		url, prices := nodetest.NewSharedStore(t), new(nodetest.Source)
		network, first := nodetest.SimulatedCluster(t, url, 1)
		defer injectOnAllLinks(nil)
		nodetest.Shared.Links[0].Inject(allMethods, fake.Fail(store.ErrUnavailable))
		second := nodetest.OpenSimulated(t, network, Config{Store: url}, 2)
		defer second.Close()
		both := nodetest.Caches([]*Node{first[0], second}, prices, CacheOptions[string, nodetest.Price]{})
		time.Sleep(time.Minute)
		wantCents(t, "at first", 0, both[1])
		prices.Cents.Store(1)
		wantCents(t, "before the invalidation", 0, both[1])

		if both[0].Invalidate(t.Context(), "0") == nil {
			t.Fatal("an invalidation succeeded without the store")
		}
		time.Sleep(time.Minute)
		wantCents(t, "while the first node still lacks the store", 1, both...)
	})
}

func TestCloseHandsOverAnInvalidationInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRetryCluster(t)
		nodetest.Shared.Links[0].Inject(allMethods, hang)
		c.source.Cents.Store(1)
		go func() { _ = c.caches[0].Invalidate(t.Context(), "0") }() // it fails
		synctest.Wait()
		c.closeFirst()
		c.wantRecovery(t, c.caches[1:]...)
	})
}

// The third node is alive, but the first cannot reach it. Asking it again must not make the second purge again.
func TestFailedInvalidationIsHandedToEachPeerOnce(t *testing.T) {
	forEachFailedInvalidation(t, func(t *testing.T, c retryCluster, fail func(...int)) {
		c.network.Cut(netsim.Addr(1), netsim.Addr(3))
		defer c.network.Heal()
		fail(0)
		time.Sleep(10 * time.Second)
		wantCents(t, "after the first node has told the second", 1, c.caches[1])
		c.source.Cents.Store(2)
		time.Sleep(20 * time.Second)
		wantCents(t, "with the value cached again", 1, c.caches[1])
	})
}

func TestCanceledInvalidationStopsCachingOnlyUntilItIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRetryCluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for cents := 1; cents < 10; cents++ {
			c.source.Cents.Store(int64(cents))
			_ = c.caches[0].Invalidate(ctx, "0") // it may fail
			time.Sleep(50 * time.Millisecond)
			wantCents(t, "after the invalidation", cents, c.caches...)
			c.source.Cents.Store(-1)
			wantCents(t, "with the value cached again", cents, c.caches...)
		}
	})
}
