package cache

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Each load reads up to three lower keys at once, from its own cache or from another whose loads do the same.
func TestLoadsThatReadOtherKeysStayWithinMaxLoadsAtEachDepth(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		for _, maxLoads := range []int{1, 16} {
			t.Run(fmt.Sprintf("%d nodes/%d loads", nodes, maxLoads), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var all []*Cache[int, int]
					for _, hub := range newHubs(t, nodes) {
						all = append(all, nestingCaches(t, hub, maxLoads)...)
					}
					var reading sync.WaitGroup
					for key := range 200 {
						reading.Go(func() {
							if got, err := all[rand.N(len(all))].Get(t.Context(), key); got != key || err != nil {
								t.Errorf("Get(%d) = %d, %v, want the key as the value", key, got, err)
							}
						})
					}
					reading.Wait()
					time.Sleep(time.Minute) // lets the loads end that others have overtaken
				})
			})
		}
	}
}

// nestingCaches adds two caches whose loads read each other. They fail the test if more than maxLoads of one depth have
// begun and not ended, since each may hold a connection to the database.
func nestingCaches(t *testing.T, hub *Hub, maxLoads int) []*Cache[int, int] {
	caches := make([]*Cache[int, int], 2)
	for i := range caches {
		var running [maxDepth + 1]atomic.Int64
		caches[i] = New(hub, fmt.Sprint("test", i), func(ctx context.Context, key int) (int, error) {
			defer running[depthOf(ctx)].Add(-1)
			if got := running[depthOf(ctx)].Add(1); got > int64(maxLoads) {
				t.Errorf("%d loads run at once, want at most %d", got, maxLoads)
			}
			time.Sleep(rand.N(5 * time.Millisecond))
			errs := make([]error, min(key, rand.N(4)))
			var reading sync.WaitGroup
			for n := range errs {
				reading.Go(func() { _, errs[n] = caches[rand.N(2)].Get(ctx, rand.N(key)) })
			}
			reading.Wait()
			return key, errors.Join(errs...)
		}, Options[int, int]{MaxLoads: maxLoads})
	}
	return caches
}

// All other keys fall back to key 0, whose own reader is queued behind them.
func TestLoadsShareTheLoadOfTheirFallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache *Cache[int, int]
		var fallbacks atomic.Int64
		cache = newCaches(newHubs(t, 1), func(ctx context.Context, key int) (int, error) {
			time.Sleep(time.Second)
			if key > 0 {
				return cache.Get(ctx, 0)
			}
			return int(fallbacks.Add(1)), nil
		}, Options[int, int]{})[0]
		var reading sync.WaitGroup
		for key := 32; key >= 0; key-- {
			reading.Go(func() {
				if got, err := cache.Get(t.Context(), key); got != 1 || err != nil {
					t.Errorf("Get(%d) = %d, %v, want the first load of the fallback", key, got, err)
				}
			})
			synctest.Wait()
		}
		reading.Wait()
	})
}

func TestLoadThatReadsItsOwnKeyFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache *Cache[int, int]
		load := func(ctx context.Context, key int) (int, error) { return cache.Get(ctx, key) }
		cache = newCaches(newHubs(t, 1), load, Options[int, int]{})[0]
		if _, err := cache.Get(t.Context(), 1); !errors.Is(err, errTooDeep) {
			t.Errorf("Get() = %v, want %v", err, errTooDeep)
		}
	})
}
