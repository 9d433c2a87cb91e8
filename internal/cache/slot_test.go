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
func TestLoadsThatReadOtherKeysStayWithinMaxLoads(t *testing.T) {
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
					time.Sleep(time.Minute)
					for _, cache := range all {
						if taken := len(cache.core().slots); taken > 0 {
							t.Errorf("%d slots are still taken, want none", taken)
						}
					}
				})
			})
		}
	}
}

// nestingCaches adds two caches whose loads read each other. They fail the test if more than maxLoads query at once.
func nestingCaches(t *testing.T, hub *Hub, maxLoads int) []*Cache[int, int] {
	caches := make([]*Cache[int, int], 2)
	for i := range caches {
		var querying atomic.Int64
		query := func() {
			defer querying.Add(-1)
			if got := querying.Add(1); got > int64(maxLoads) {
				t.Errorf("%d loads run at once, want at most %d", got, maxLoads)
			}
			time.Sleep(rand.N(5 * time.Millisecond))
		}
		caches[i] = New(hub, fmt.Sprint("test", i), func(ctx context.Context, key int) (int, error) {
			query()
			errs := make([]error, min(key, rand.N(4)))
			var reading sync.WaitGroup
			for n := range errs {
				reading.Go(func() { _, errs[n] = caches[rand.N(2)].Get(ctx, rand.N(key)) })
			}
			reading.Wait()
			query()
			return key, errors.Join(errs...)
		}, Options[int, int]{MaxLoads: maxLoads})
	}
	return caches
}

func TestContextOfAFinishedLoadTakesNoSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kept context.Context
		cache := newCaches(newHubs(t, 1), func(ctx context.Context, key int) (int, error) {
			if key == 0 {
				kept = context.WithoutCancel(ctx)
			}
			return key, nil
		}, Options[int, int]{MaxLoads: 1})[0]
		ctx := t.Context()
		for key := range 3 {
			if _, err := cache.Get(ctx, key); err != nil {
				t.Fatalf("Get(%d) = %v, want nil", key, err)
			}
			synctest.Wait()
			ctx = kept
		}
	})
}
