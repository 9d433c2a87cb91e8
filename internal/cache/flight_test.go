package cache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// gauge tracks concurrent calls.
type gauge struct {
	mu               sync.Mutex
	now, peak, total int
}

func (g *gauge) enter() (leave func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now, g.peak, g.total = g.now+1, max(g.peak, g.now+1), g.total+1
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.now--
	}
}

func (g *gauge) read() (now, peak, total int) {
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.now, g.peak, g.total
}

func sequence(n int) (keys []int) {
	for key := range n {
		keys = append(keys, key)
	}
	return keys
}

// getWithin reads a key with a timeout, and also returns how long that took.
func getWithin[V any](t *testing.T, c *Cache[int, V], key int, timeout time.Duration) (V, time.Duration, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	began := time.Now()
	value, err := c.Get(ctx, key)
	return value, time.Since(began), err
}

// hangOnce returns a load function whose nth call returns n. The given call hangs, and ignores its context.
func hangOnce(t *testing.T, call int64) func(context.Context, int) (int64, error) {
	var calls atomic.Int64
	return func(context.Context, int) (int64, error) {
		n := calls.Add(1)
		if n == call {
			<-t.Context().Done()
		}
		return n, nil
	}
}

func TestRefreshIsBatchedAndLimited(t *testing.T) {
	for _, c := range []struct {
		nodes         int
		batch, singly bool // LoadMany is set; keys are read with Get
		maxQueries    int  // per TTL
	}{
		{nodes: 1, batch: true, maxQueries: 1},
		{nodes: 1, batch: true, singly: true, maxQueries: 1},
		{nodes: 3, batch: true, maxQueries: 3},
		{nodes: 1, maxQueries: 500},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var queries gauge
				query := func() { defer queries.enter()(); time.Sleep(20 * time.Millisecond) }
				opts := Options[int, int]{TTL: time.Minute}
				if c.batch {
					opts.LoadMany = func(_ context.Context, keys []int) (map[int]int, error) {
						query()
						values := map[int]int{}
						for _, key := range keys {
							values[key] = key
						}
						return values, nil
					}
				}
				load := func(_ context.Context, key int) (int, error) { query(); return key, nil }
				all, keys := newCaches(newHubs(t, c.nodes), load, opts), sequence(500)
				for round := range 45 { // long enough for one refresh of each key
					began := time.Now()
					for _, cache := range all {
						if c.singly && round > 0 {
							for _, key := range keys {
								_, _ = cache.Get(t.Context(), key) // the count of queries covers the result
							}
						} else if got, err := cache.GetMany(t.Context(), keys); len(got) != 500 || err != nil {
							t.Fatalf("GetMany() = %d values, %v, want 500, nil", len(got), err)
						}
					}
					if round > 0 && time.Since(began) > 0 {
						t.Fatalf("round %d waited for a load", round)
					}
					time.Sleep(2 * time.Second)
				}
				if _, peak, total := queries.read(); total != 2*c.maxQueries || peak > 16 {
					t.Errorf("%d queries, %d at once, want %d and at most 16", total, peak, 2*c.maxQueries)
				}
			})
		})
	}
}

func TestRefreshIsJittered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads gauge
		load := func(context.Context, int) (int, error) { loads.enter()(); return 0, nil }
		cache := newCaches(newHubs(t, 1), load, Options[int, int]{TTL: 100 * time.Second})[0]
		began := time.Now()
		for _, step := range []struct{ second, least, most int }{
			{0, 200, 200}, {79, 200, 200}, {85, 220, 380}, {90, 400, 400},
		} {
			time.Sleep(time.Until(began.Add(time.Duration(step.second) * time.Second)))
			if _, err := cache.GetMany(t.Context(), sequence(200)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			if _, _, total := loads.read(); total < step.least || total > step.most {
				t.Errorf("%d loads after %d s, want %d to %d", total, step.second, step.least, step.most)
			}
		}
	})
}

// forEachPair runs test for all choices of two nodes out of three. Node 0 owns the key, and its first load hangs.
func forEachPair(t *testing.T, test func(t *testing.T, first, second *Cache[int, int64], key int)) {
	for pair := range 9 {
		t.Run(fmt.Sprint(pair/3, "-", pair%3), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := Options[int, int64]{Tags: func(int, int64) []string { return []string{"tag"} }}
				all := newCaches(newHubs(t, 3), hangOnce(t, 1), opts)
				test(t, all[pair/3], all[pair%3], ownedBy(all[0], 0))
			})
		})
	}
}

func TestHungLoadEndsAtLoadTimeout(t *testing.T) {
	forEachPair(t, func(t *testing.T, first, second *Cache[int, int64], key int) {
		want, wantErr, next := int64(0), context.DeadlineExceeded, int64(2)
		if first.core().hub.self != "0" { // it takes over from the owner
			if want, wantErr = 2, nil; second != first {
				next = 3
			}
		}
		got, took, err := getWithin(t, first, key, time.Hour)
		if got != want || !errors.Is(err, wantErr) || took != 10*time.Second {
			t.Errorf("Get() = %d, %v after %v, want %d, %v after 10s", got, err, took, want, wantErr)
		}
		if got, took, err := getWithin(t, second, key, time.Hour); got != next || took > 0 {
			t.Errorf("next Get() = %d, %v after %v, want %d at once", got, err, took, next)
		}
	})
}

func TestHungLoadIsReplacedWhenItsReadersHaveLeft(t *testing.T) {
	forEachPair(t, func(t *testing.T, first, second *Cache[int, int64], key int) {
		if _, _, err := getWithin(t, first, key, time.Second); err == nil {
			t.Fatal("the load did not hang")
		}
		if first != second { // otherwise the retry may overtake the message to the owner
			synctest.Wait()
		}
		if got, took, err := getWithin(t, second, key, time.Hour); got != 2 || took > 0 {
			t.Errorf("next Get() = %d, %v after %v, want 2 at once", got, err, took)
		}
	})
}

func TestHungLoadIsReplacedAfterAnInvalidation(t *testing.T) {
	for name, invalidate := range map[string]func(context.Context, *Cache[int, int64], int) error{
		"key": func(ctx context.Context, c *Cache[int, int64], key int) error { return c.Invalidate(ctx, []int{key}) },
		"tag": func(ctx context.Context, c *Cache[int, int64], _ int) error {
			return c.InvalidateTag(ctx, []string{"tag"})
		},
		"all": func(ctx context.Context, c *Cache[int, int64], _ int) error { return c.InvalidateAll(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			forEachPair(t, func(t *testing.T, first, second *Cache[int, int64], key int) {
				var waiting sync.WaitGroup
				defer waiting.Wait()
				waiting.Go(func() {
					if got, took, err := getWithin(t, first, key, time.Hour); got != 2 || took != time.Second {
						t.Errorf("waiting Get() = %d, %v after %v, want 2 after 1s", got, err, took)
					}
				})
				time.Sleep(time.Second)
				if err := invalidate(t.Context(), second, key); err != nil {
					t.Fatal(err)
				}
				if got, took, err := getWithin(t, second, key, time.Hour); got != 2 || took > 0 {
					t.Errorf("next Get() = %d, %v after %v, want 2 at once", got, err, took)
				}
			})
		})
	}
}

func TestSlowLoadIsCachedDespiteImpatientReaders(t *testing.T) {
	for node := range 2 {
		synctest.Test(t, func(t *testing.T) {
			var loads gauge
			all := newCaches(newHubs(t, 2), func(ctx context.Context, _ int) (int, error) {
				defer loads.enter()()
				select {
				case <-time.After(2 * time.Second):
					return 1, nil
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			}, Options[int, int]{})
			var got int
			for range 8 {
				got, _, _ = getWithin(t, all[node], ownedBy(all[0], 0), 300*time.Millisecond)
				synctest.Wait()
			}
			if now, peak, _ := loads.read(); got != 1 || now > 0 || peak > 2 {
				t.Errorf("node %d: got %d, with %d loads running, %d at most; want 1, 0, 2", node, got, now, peak)
			}
		})
	}
}

func TestHungKeyLeavesSlotsForOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := newCaches(newHubs(t, 1), func(_ context.Context, key int) (int, error) {
			if key == 0 {
				<-t.Context().Done()
			}
			return key, nil
		}, Options[int, int]{})[0]
		for range 300 {
			_, _, _ = getWithin(t, cache, 0, 100*time.Millisecond)
			if err := cache.Invalidate(t.Context(), []int{0, 1}); err != nil {
				t.Fatal(err)
			}
			if got, took, err := getWithin(t, cache, 1, time.Hour); got != 1 || took > 0 {
				t.Fatalf("Get() of another key = %d, %v after %v, want 1 at once", got, err, took)
			}
		}
	})
}
