package embedding

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/nodetest"
	"klatch/store"
)

const allMethods = fake.Get | fake.Put | fake.Delete | fake.Transact | fake.List

// hang is the fault of a store that does not respond.
func hang(op *fake.Op) error {
	_ = clock.Sleep(op.Context, time.Minute)
	return store.ErrUnavailable
}

func injectOnAllLinks(fault fake.Fault) {
	for _, link := range nodetest.Shared.Links {
		link.Inject(allMethods, fault)
	}
}

// nodesWithoutGossip starts count nodes on a new shared store, and waits until they know of each other.
func nodesWithoutGossip(t *testing.T, count int) (all []*Node) {
	url := nodetest.NewSharedStore(t)
	for i := range count {
		node, err := Open(Config{Application: "default", Store: url, Name: fmt.Sprint("n", i), Gossip: "off"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Close() })
		all = append(all, node)
	}
	time.Sleep(cluster.MaxLag)
	return all
}

// slowestPage reads the same twenty keys for the given time, and returns the duration of the slowest round.
func slowestPage(t *testing.T, cache *Cache[string, nodetest.Price], during time.Duration) (slowest time.Duration) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		began := time.Now()
		for key := range 20 {
			if _, err := cache.Get(t.Context(), fmt.Sprint(key)); err != nil {
				t.Fatal(err)
			}
		}
		slowest = max(slowest, time.Since(began))
	}
	return slowest
}

// A hit takes no virtual time. The control, without MaxStale, waits for the store or the load function.
func TestMaxStaleKeepsHittingAfterACrash(t *testing.T) {
	testkit.Exhaustive(t)
	for name, fault := range map[string]fake.Fault{
		"distant": fake.Delay(4 * time.Millisecond), "down": fake.Fail(store.ErrUnavailable), "hanging": hang,
	} {
		for _, maxStale := range []time.Duration{0, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " store/", maxStale), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var s nodetest.Source
					network, all := nodetest.SimulatedCluster(t, nodetest.NewSharedStore(t), 3)
					cache := nodetest.Caches(all, &s, CacheOptions[string, nodetest.Price]{MaxStale: maxStale})[0]
					slowestPage(t, cache, 30*time.Second) // by then, the last store read is older than maxStale
					network.Crash(netsim.Addr(3))
					injectOnAllLinks(fault)
					nodetest.LastStoreLink().Inject(allMethods, fake.Fail(store.ErrUnavailable))
					defer injectOnAllLinks(nil)
					s.Loads.Store(0)
					slowest := slowestPage(t, cache, 17*time.Second)
					t.Logf("the slowest page took %v, with %d loads in all", slowest, s.Loads.Load())
					if got, want := slowest == 0 && s.Loads.Load() == 0, maxStale > 0; got != want {
						t.Errorf("all reads came from memory: got %v, want %v", got, want)
					}
				})
			})
		}
	}
}

func TestMaxStaleHitsWithoutGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s nodetest.Source
		all := nodetest.Caches(nodesWithoutGossip(t, 2), &s,
			CacheOptions[string, nodetest.Price]{MaxStale: 10 * time.Second})
		injectOnAllLinks(fake.Delay(4 * time.Millisecond))
		slowestPage(t, all[0], time.Second)
		time.Sleep(time.Minute)
		if slowest := slowestPage(t, all[0], time.Minute); slowest > 0 {
			t.Errorf("a page took %v, want no wait", slowest)
		}
		s.Cents.Store(8)
		began := time.Now()
		if err := all[1].Invalidate(t.Context(), "0"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(began.Add(1100 * time.Millisecond)))
		wantCents(t, "a second after the invalidation", 8, all...)
	})
}

func wantCents(t *testing.T, when string, want int, all ...*Cache[string, nodetest.Price]) {
	t.Helper()
	for i, cache := range all {
		if got, err := cache.Get(t.Context(), "0"); err != nil || got.Cents != want {
			t.Errorf("Get() on cache %d %s = %v, %v, want %d cents", i, when, got, err, want)
		}
	}
}

// invalidations are the ways to remove a key from one of the caches.
var invalidations = []func(ctx context.Context, c *Cache[string, nodetest.Price], key string) error{
	func(ctx context.Context, c *Cache[string, nodetest.Price], key string) error {
		return c.Invalidate(ctx, key)
	},
	func(ctx context.Context, c *Cache[string, nodetest.Price], _ string) error {
		return c.InvalidateTag(ctx, "acme")
	},
	func(ctx context.Context, c *Cache[string, nodetest.Price], _ string) error {
		return c.InvalidateAll(ctx)
	},
}

func TestMaxStaleAppliesKnownInvalidationsWithoutTheStore(t *testing.T) {
	tooManyToTrack := func(ctx context.Context, c *Cache[string, nodetest.Price], _ string) error {
		keys := make([]string, 17_000)
		for i := range keys {
			keys[i] = fmt.Sprint(i)
		}
		return c.Invalidate(ctx, keys...)
	}
	for _, invalidate := range append(slices.Clone(invalidations), tooManyToTrack) {
		synctest.Test(t, func(t *testing.T) {
			var s nodetest.Source
			nodes := nodetest.SimulatedNodesOn(t, nodetest.NewSharedStore(t), 2)
			all := nodetest.Caches(nodes, &s, CacheOptions[string, nodetest.Price]{MaxStale: time.Hour})
			wantCents(t, "at first", 0, all...)

			nodetest.LastStoreLink().Inject(allMethods, fake.Fail(store.ErrUnavailable))
			s.Cents.Store(1)
			if invalidate(t.Context(), all[1], "0") == nil {
				t.Fatal("an invalidation succeeded without the store")
			}
			wantCents(t, "after its own invalidation has failed", 1, all[1])
			injectOnAllLinks(nil)
			time.Sleep(5 * time.Second)
			wantCents(t, "after the store has returned", 1, all...)
			s.Cents.Store(2)
			wantCents(t, "with the value cached again", 1, all...)

			nodetest.LastStoreLink().Inject(allMethods, fake.Fail(store.ErrUnavailable))
			defer injectOnAllLinks(nil)
			if err := invalidate(t.Context(), all[0], "0"); err != nil {
				t.Fatal(err)
			}
			wantCents(t, "after it has received an invalidation", 2, all[1])
		})
	}
}

// A writer changes random keys through random nodes, while links to peers and to the store fail and recover.
func TestMaxStaleBoundsEveryRead(t *testing.T) {
	testkit.Integration(t)
	for _, gossip := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const count, keys, maxStale = 3, 4, 6 * time.Second
			var nodes []*Node
			var network *netsim.Network
			if gossip {
				network, nodes = nodetest.SimulatedCluster(t, nodetest.NewSharedStore(t), count)
				defer network.Heal()
			} else {
				nodes = nodesWithoutGossip(t, count)
			}
			defer injectOnAllLinks(nil)
			var s nodetest.Source
			all := nodetest.Caches(nodes, &s, CacheOptions[string, nodetest.Price]{MaxStale: maxStale})
			var working sync.WaitGroup
			end := time.Now().Add(3 * time.Minute)
			repeat := func(pause time.Duration, step func(node, key int)) {
				working.Go(func() {
					for ; time.Now().Before(end) && !t.Failed(); time.Sleep(rand.N(pause)) {
						step(rand.N(count), rand.N(keys))
					}
				})
			}
			repeat(12*time.Second, func(node, _ int) {
				faults := []fake.Fault{nil, nil, nil, hang, fake.Fail(store.ErrUnavailable)}
				nodetest.Shared.Links[node].Inject(allMethods, faults[rand.N(len(faults))])
				if gossip && rand.N(4) == 0 {
					network.Heal()
				} else if gossip {
					network.Cut(netsim.Addr(1+rand.N(count)), netsim.Addr(1+node))
				}
			})
			// The lowest prices that a read may return, by its node's own invalidations and by those of any node.
			var own [count][keys]atomic.Int64
			var overdue [keys]atomic.Int64
			repeat(time.Second, func(node, key int) {
				cents := s.Cents.Add(1)
				if invalidations[rand.N(len(invalidations))](t.Context(), all[node], fmt.Sprint(key)) == nil {
					time.AfterFunc(maxStale, func() { overdue[key].Store(cents) })
				}
				own[node][key].Store(cents)
			})
			for range 4 {
				repeat(200*time.Millisecond, func(node, key int) {
					want := max(own[node][key].Load(), overdue[key].Load())
					if got, err := all[node].Get(t.Context(), fmt.Sprint(key)); err != nil || int64(got.Cents) < want {
						t.Errorf("Get(%d) on node %d = %v, %v, want at least %d cents", key, node, got, err, want)
					}
				})
			}
			working.Wait()
		})
	}
}
