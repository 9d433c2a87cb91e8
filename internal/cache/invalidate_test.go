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

	"klatch/internal/clock"
	"klatch/internal/testkit/fake"
)

// Each key has one writer, which uses all kinds of invalidation. Loads are slow, fail and hang, and readers
// give up, all at random.
func TestReadsNeverPrecedeAnAcknowledgedChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 4
		var committed, acknowledged [keys]atomic.Int64
		var checked atomic.Int64
		nodes := newCluster(t, 3)
		nodes.store.Inject(fake.Get|fake.Put, fake.Delay(time.Millisecond))
		all := newCaches(nodes.hubs, func(ctx context.Context, key int) (int64, error) {
			value := committed[key].Load()
			switch rand.N(10) {
			case 0:
				return 0, errors.New("the database is down")
			case 1:
				return value, clock.Sleep(ctx, time.Hour)
			case 2:
				return value, clock.Sleep(t.Context(), time.Second) // past LoadTimeout
			}
			return value, clock.Sleep(ctx, rand.N(40*time.Millisecond))
		}, Options[int, int64]{
			TTL: 60 * time.Millisecond, SoftTimeout: 10 * time.Millisecond, LoadTimeout: 200 * time.Millisecond,
			MaxLoads: 4, Tags: func(key int, _ int64) []string { return []string{fmt.Sprint(key)} },
		})
		var working sync.WaitGroup
		end := time.Now().Add(15 * time.Second)
		repeat := func(pause time.Duration, step func(*Cache[int, int64])) {
			working.Go(func() {
				for ; time.Now().Before(end) && !t.Failed(); time.Sleep(rand.N(pause)) {
					step(all[rand.N(len(all))])
				}
			})
		}
		for key := range keys {
			repeat(300*time.Millisecond, func(c *Cache[int, int64]) {
				value := committed[key].Add(1)
				if err := changeAtRandom(t.Context(), c, key); err != nil {
					t.Error(err)
				}
				acknowledged[key].Store(value)
			})
			for range 3 {
				repeat(30*time.Millisecond, func(c *Cache[int, int64]) {
					oldest := acknowledged[key].Load()
					if got, _, err := getWithin(t, c, key, rand.N(100*time.Millisecond)); err == nil && got < oldest {
						t.Errorf("Get(%d) on node %s = %d, want at least %d", key, c.core().hub.self, got, oldest)
					} else if err == nil {
						checked.Add(1)
					}
				})
			}
		}
		working.Wait()
		time.Sleep(time.Minute)
		for _, cache := range all {
			c := cache.core()
			if slots := len(c.slots[0]); c.inFlight(box(sequence(keys))) || slots > 0 || checked.Load() < 1000 {
				t.Errorf("%d reads succeeded; flights %v and %d slots remain", checked.Load(), c.flights, slots)
			}
		}
	})
}

func changeAtRandom[V any](ctx context.Context, c *Cache[int, V], key int) error {
	switch rand.N(4) {
	case 0:
		return c.InvalidateAll(ctx)
	case 1:
		return c.InvalidateTag(ctx, []string{fmt.Sprint(key)})
	}
	return c.Invalidate(ctx, []int{key})
}

func TestChangesWaitForRoomInThePurgeQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newCluster(t, 1)
		nodes.store.Inject(fake.Put, fake.Delay(10*time.Millisecond))
		cache := newCaches(nodes.hubs, double, Options[int, int]{})[0]
		var changing sync.WaitGroup
		var failures atomic.Int64
		for key := range 2500 {
			changing.Go(func() {
				if changeAtRandom(t.Context(), cache, key%10) != nil {
					failures.Add(1)
				}
			})
		}
		if changing.Wait(); failures.Load() > 0 {
			t.Errorf("%d changes failed, want none", failures.Load())
		}
	})
}
