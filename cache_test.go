package klatch_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/nodetest"
	"klatch/store"
)

func TestCacheLoadsEachValueOncePerCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s nodetest.Source
		s.Cents.Store(7)
		var reading sync.WaitGroup
		all := nodetest.SimulatedNodes(t, 3)
		for _, cache := range nodetest.Caches(all, &s, CacheOptions[string, nodetest.Price]{ErrorTTL: time.Minute}) {
			for range 10 {
				for i := range 20 {
					reading.Go(func() {
						if got, err := cache.Get(t.Context(), fmt.Sprint("tea ", i)); err != nil ||
							got != (nodetest.Price{Cents: 7, Brand: "acme"}) {
							t.Errorf("Get() = %v, %v, want {7 acme}, nil", got, err)
						}
						if _, err := cache.Get(t.Context(), "no tea"); !errors.Is(err, ErrNotFound) {
							t.Error(err)
						}
					})
				}
			}
		}
		reading.Wait()
		if loads := s.Loads.Load(); loads != 21 {
			t.Errorf("got %d loads, want 21, one per key", loads)
		}
	})
}

func TestCacheInvalidateAppliesOnAllNodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, invalidate := range map[string]func(*Cache[string, nodetest.Price]) error{
		"by key": func(c *Cache[string, nodetest.Price]) error { return c.Invalidate(t.Context(), "tea", "coffee") },
		"by tag": func(c *Cache[string, nodetest.Price]) error { return c.InvalidateTag(t.Context(), "acme") },
		"all":    func(c *Cache[string, nodetest.Price]) error { return c.InvalidateAll(t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var s nodetest.Source
			all := nodetest.Caches(nodetest.Nodes(t, 3), &s, CacheOptions[string, nodetest.Price]{TTL: time.Minute})
			var floor atomic.Int64 // the lowest price that may still be returned
			var reading sync.WaitGroup
			stop := make(chan struct{})
			for _, cache := range all {
				for _, sku := range []string{"tea", "coffee"} {
					reading.Go(func() {
						for {
							select {
							case <-stop:
								return
							default:
							}
							oldest := floor.Load()
							if got, err := cache.Get(t.Context(), sku); err != nil || int64(got.Cents) < oldest {
								t.Errorf("Get() = %v, %v, want a price of at least %d", got, err, oldest)
								return
							}
						}
					})
				}
			}
			for i := range 100 {
				s.Cents.Add(1)
				if err := invalidate(all[i%3]); err != nil {
					t.Error(err)
					break
				}
				floor.Store(s.Cents.Load())
			}
			close(stop)
			reading.Wait()
		})
	}
}

func TestCacheServesStaleWhileSourceIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s nodetest.Source
		s.Cents.Store(7)
		opts := CacheOptions[string, nodetest.Price]{TTL: 50 * time.Millisecond, StaleIfError: 5 * time.Minute}
		cache := nodetest.Caches(nodetest.SimulatedNodes(t, 1), &s, opts)[0]
		get := func() (nodetest.Price, error) { return cache.Get(t.Context(), "tea") }
		if _, err := get(); err != nil {
			t.Fatal(err)
		}
		s.Down.Store(true)
		before := s.Loads.Load()
		for end := time.Now().Add(300 * time.Millisecond); time.Now().Before(end); time.Sleep(time.Millisecond) {
			if got, err := get(); err != nil || got.Cents != 7 {
				t.Fatalf("Get() = %v, %v, want the stale price 7", got, err)
			}
		}
		if loads := s.Loads.Load() - before; loads != 1 {
			t.Errorf("%d loads while the source was down, want 1", loads)
		}
		s.Cents.Store(8)
		s.Down.Store(false)
		testkit.WaitFor(t, 30*time.Second, "the new price", func() bool {
			got, err := get()
			return err == nil && got.Cents == 8
		})
		s.Down.Store(true)
		if err := cache.Invalidate(t.Context(), "tea"); err != nil {
			t.Fatal(err)
		}
		if got, err := get(); !errors.Is(err, nodetest.ErrDown) {
			t.Errorf("Get() after Invalidate = %v, %v, want nodetest.ErrDown", got, err)
		}
	})
}

func TestCacheGetManyBatchesLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batches, loaded atomic.Int64
		opts := CacheOptions[int, string]{LoadMany: func(_ context.Context, keys []int) (map[int]string, error) {
			batches.Add(1)
			loaded.Add(int64(len(keys)))
			values := map[int]string{}
			for _, key := range keys {
				if key < 100 {
					values[key] = fmt.Sprint(key)
				}
			}
			return values, nil
		}}
		load := func(context.Context, int) (string, error) { return "", ErrNotFound }
		var wanted []int
		for key := range 101 {
			wanted = append(wanted, key)
		}
		all := nodetest.SimulatedNodes(t, 2)
		first, second := NewCache(all[0], "texts", load, opts), NewCache(all[1], "texts", load, opts)
		for _, cache := range []*Cache[int, string]{first, second} {
			got, err := cache.GetMany(t.Context(), append(slices.Clone(wanted), 7))
			if err != nil || len(got) != 100 || got[99] != "99" {
				t.Errorf("GetMany() = %d values, %v, want 100, nil", len(got), err)
			}
		}
		if batches.Load() > 4 || loaded.Load() > 103 { // key 100 does not exist, so both nodes try to load it
			t.Errorf("loaded %d keys in %d batches, want at most 103 in 4", loaded.Load(), batches.Load())
		}
	})
}

func TestCacheReturnsLoadPanicAsError(t *testing.T) {
	t.Parallel()
	cache := NewCache(nodetest.Nodes(t, 1)[0], "bad", func(context.Context, string) (int, error) {
		panic("no such table")
	}, CacheOptions[string, int]{})
	if _, err := cache.Get(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "no such table") {
		t.Error(err)
	}
}

func BenchmarkCacheHit(b *testing.B) {
	node, err := Open(Config{Store: "memory:"})
	if err != nil {
		b.Fatal(err)
	}
	defer node.Close()
	var s nodetest.Source
	cache := NewCache(node, "prices", s.Load, CacheOptions[string, nodetest.Price]{TTL: time.Hour})
	if _, err := cache.Get(b.Context(), "tea"); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := cache.Get(b.Context(), "tea"); err != nil {
				b.Error(err)
			}
		}
	})
}

func TestCacheReportsMisuseAsError(t *testing.T) {
	t.Parallel()
	cache := NewCache(nodetest.Nodes(t, 1)[0], "prices", func(context.Context, float64) (*nodetest.Price, error) {
		return nil, nil
	},
		CacheOptions[float64, *nodetest.Price]{
			Tags: func(_ float64, p *nodetest.Price) []string { return []string{p.Brand} },
			LoadMany: func(_ context.Context, keys []float64) (map[float64]*nodetest.Price, error) {
				clear(keys)
				return nil, nil
			},
		})
	for key, want := range map[float64]string{math.NaN(): "NaN", 1: "panicked"} {
		if _, err := cache.Get(t.Context(), key); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Get(%v) = %v, want an error containing %q", key, err, want)
		}
	}
	if found, err := cache.GetMany(t.Context(), []float64{2, 3}); err != nil || len(found) > 0 {
		t.Errorf("GetMany() = %v, %v, want no values and no error", found, err)
	}
}

func TestCacheCodecSharesUnexportedFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type private struct{ text string }
		var loads atomic.Int64
		load := func(_ context.Context, key string) (private, error) { loads.Add(1); return private{key}, nil }
		var caches []*Cache[string, private]
		for _, node := range nodetest.SimulatedNodes(t, 2) {
			caches = append(caches, NewCache(node, "private", load, CacheOptions[string, private]{
				Marshal: func(value any) ([]byte, error) { return []byte(value.(private).text), nil },
				Unmarshal: func(data []byte, value any) error {
					if string(data) == "breaks the codec" {
						panic("broken")
					}
					value.(*private).text = string(data)
					return nil
				},
			}))
		}
		for key, want := range map[string]int64{"travels": 1, "breaks the codec": 2} {
			for _, cache := range caches {
				if got, err := cache.Get(t.Context(), key); got.text != key || err != nil {
					t.Errorf("Get(%q) = %v, %v, want the key as the value", key, got, err)
				}
			}
			if got := loads.Swap(0); got != want {
				t.Errorf("%s: %d loads, want %d", key, got, want)
			}
		}
	})
}

// Small JSON numbers are also valid msgpack: "250" decodes as 50.
func TestCacheCodecSupportsRollingUpgrade(t *testing.T) {
	t.Parallel()
	load := func(_ context.Context, key int) (int, error) { return key, nil }
	all := nodetest.Nodes(t, 2)
	caches := []*Cache[int, int]{
		NewCache(all[0], "numbers", load, CacheOptions[int, int]{}),
		NewCache(all[1], "numbers", load, CacheOptions[int, int]{
			Marshal: json.Marshal, Unmarshal: json.Unmarshal,
		}),
	}
	for key := range 60 {
		for _, cache := range caches {
			if got, err := cache.Get(t.Context(), key); got != key || err != nil {
				t.Fatalf("Get(%d) = %v, %v, want the key as the value", key, got, err)
			}
		}
	}
}

func TestCacheIsBypassedAfterClose(t *testing.T) {
	t.Parallel()
	var s nodetest.Source
	all := nodetest.Nodes(t, 1)
	cache := nodetest.Caches(all, &s, CacheOptions[string, nodetest.Price]{})[0]
	if _, err := cache.Get(t.Context(), "tea"); errors.Join(err, all[0].Close()) != nil {
		t.Fatal(err, all[0].Close())
	}
	s.Cents.Store(8) // invalidations no longer reach this node
	if got, err := cache.Get(t.Context(), "tea"); err == nil && got.Cents != 8 {
		t.Errorf("Get() after Close = %v, want the new price or an error", got)
	}
}

func TestCacheInvalidateTagDropsErrors(t *testing.T) {
	t.Parallel()
	var s nodetest.Source
	cache := nodetest.Caches(nodetest.Nodes(t, 1), &s, CacheOptions[string, nodetest.Price]{ErrorTTL: time.Hour})[0]
	s.Down.Store(true)
	if _, err := cache.Get(t.Context(), "tea"); !errors.Is(err, nodetest.ErrDown) {
		t.Fatal(err)
	}
	s.Down.Store(false)
	if err := cache.InvalidateTag(t.Context(), "acme"); err != nil {
		t.Fatal(err)
	}
	if _, err := cache.Get(t.Context(), "tea"); err != nil {
		t.Error(err)
	}
}

func TestCacheWorksWithLargeStaleIfError(t *testing.T) {
	t.Parallel()
	var s nodetest.Source
	cache := nodetest.Caches(nodetest.Nodes(t, 1), &s,
		CacheOptions[string, nodetest.Price]{StaleIfError: 365 * 24 * time.Hour})[0]
	for range 2 {
		if _, err := cache.Get(t.Context(), "tea"); err != nil || s.Loads.Load() != 1 {
			t.Errorf("got %d loads and error %v, want 1 and nil", s.Loads.Load(), err)
		}
	}
}

// withSlowSource runs test in virtual time. The nth load ignores its context, takes the nth delay and returns n. Loads
// of the key "bad" fail.
func withSlowSource(t *testing.T, delays []time.Duration, test func(*testing.T, *Cache[string, int])) {
	synctest.Test(t, func(t *testing.T) {
		var loads atomic.Int64
		test(t, NewCache(nodetest.Open(t, Config{Store: "memory:"}), "slow",
			func(_ context.Context, key string) (int, error) {
				number := int(loads.Add(1))
				time.Sleep(delays[number-1])
				if key == "bad" {
					return 0, nodetest.ErrDown
				}
				return number, nil
			}, CacheOptions[string, int]{TTL: 10 * time.Second, StaleIfError: 5 * time.Minute, ErrorTTL: time.Second}))
		time.Sleep(slices.Max(delays)) // wait for all loads to finish
	})
}

func TestCacheServesStaleWhileLoadHangs(t *testing.T) {
	withSlowSource(t, []time.Duration{0, 3 * time.Minute, 0}, func(t *testing.T, cache *Cache[string, int]) {
		for i, want := range []int{1, 1, 1, 3} { // after LoadTimeout, a new load replaces the hung one
			if got, err := cache.Get(t.Context(), "tea"); got != want || err != nil {
				t.Errorf("read %d: the value of load %d (%v), want %d", i+1, got, err, want)
			}
			time.Sleep([]time.Duration{40 * time.Second, 40 * time.Second, time.Second, 0}[i])
		}
	})
}

func TestCacheErrorTTLStartsAtFailure(t *testing.T) {
	withSlowSource(t, []time.Duration{2 * time.Second}, func(t *testing.T, cache *Cache[string, int]) {
		for range 2 {
			if _, err := cache.Get(t.Context(), "bad"); !errors.Is(err, nodetest.ErrDown) {
				t.Error(err)
			}
		}
	})
}

func TestCacheIsBypassedWhileTheNodeFailsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s nodetest.Source
		cache := nodetest.Caches(nodetest.SimulatedNodesOn(t, nodetest.NewSharedStore(t), 2), &s,
			CacheOptions[string, nodetest.Price]{})[1]
		wantLoads := func(when string, want int64) {
			s.Loads.Store(0)
			for range 3 {
				if _, err := cache.Get(t.Context(), "tea"); err != nil {
					t.Errorf("Get() %s = %v, want nil", when, err)
				}
			}
			if got := s.Loads.Load(); got != want {
				t.Errorf("3 reads %s made %d loads, want %d", when, got, want)
			}
		}
		wantLoads("with the store", 1)
		link := nodetest.LastStoreLink()
		link.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		time.Sleep(cluster.MaxLag + time.Millisecond)
		wantLoads("while only the other node can write", 3)
		link.Inject(fake.Get|fake.Put, nil)
		time.Sleep(cluster.MaxLag + time.Millisecond)
	})
}

func TestCacheReplacesHungLoadsAcrossTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hang atomic.Bool
		var all []*Cache[int, string]
		for _, node := range nodetest.SimulatedNodesOn(t, nodetest.NewSharedStore(t), 3) {
			all = append(all, NewCache(node, "texts", func(ctx context.Context, _ int) (string, error) {
				if hang.Swap(false) {
					<-ctx.Done()
				}
				return "loaded", nil
			}, CacheOptions[int, string]{}))
		}
		get := func(node, key int) string {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			got, _ := all[node].Get(ctx, key) // empty on failure
			return got
		}
		for key := range 9 {
			hang.Store(true)
			hung := get(0, key)
			time.Sleep(10 * time.Millisecond)
			if retried := get(1, key); hung != "" || retried != "loaded" {
				t.Errorf("key %d: reads = %q, %q, want a timeout and a load", key, hung, retried)
			}
		}
	})
}
