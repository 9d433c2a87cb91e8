package cache

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
)

func TestFailedRefreshIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		fail func(context.Context) error
		want error
	}{
		"error":     {func(context.Context) error { return sql.ErrNoRows }, sql.ErrNoRows},
		"panic":     {func(context.Context) error { panic("no such table") }, errPanic},
		"Goexit":    {func(context.Context) error { runtime.Goexit(); return nil }, errGoexit},
		"timeout":   {func(ctx context.Context) error { <-ctx.Done(); return sql.ErrConnDone }, errTimeout},
		"typed nil": {func(context.Context) error { return (*fs.PathError)(nil) }, errPanic},
		"wraps nil": {func(context.Context) error { return fmt.Errorf("%w", (*fs.PathError)(nil)) }, errPanic},
		"not found": {func(context.Context) error { return fmt.Errorf("row: %w", ErrNotFound) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var loads atomic.Uint64
				nodes := newCluster(t, 1)
				cache := newCaches(nodes.hubs, func(ctx context.Context, _ int) (int, error) {
					if loads.Add(1) == 1 {
						return 1, nil
					}
					return 0, c.fail(ctx)
				}, Options[int, int]{TTL: 10 * time.Second, StaleIfError: 30 * time.Second})[0]
				began := time.Now()
				for ; time.Since(began) < 50*time.Second; time.Sleep(500 * time.Millisecond) {
					got, err := cache.Get(t.Context(), 7)
					age, until := time.Since(began), 40*time.Second
					if c.want == nil {
						until = 10 * time.Second // or earlier, at the refresh
					}
					if age >= until && err == nil || age < until && c.want != nil && got != 1 {
						t.Fatalf("Get() after %v = %d, %v, want the old value for %v", age, got, err, until)
					}
				}
				synctest.Wait()
				stats, logged := cache.Stats(), nodes.logs.FilterMessageSnippet("cache test: load").Len()
				for _, entry := range nodes.logs.FilterMessageSnippet("cache test: load").All() {
					if err, _ := entry.Context[1].Interface.(error); !errors.Is(err, c.want) {
						t.Errorf("logged %v, want %v", err, c.want)
					}
				}
				if c.want == nil {
					if stats.LoadErrors+stats.Stale > 0 || logged > 0 {
						t.Errorf("%d log entries, %+v, want no failure", logged, stats)
					}
				} else if failures := loads.Load() - 1; stats.LoadErrors != failures ||
					stats.Stale == 0 || logged == 0 || logged > maxLogged {
					t.Errorf("%d failures: %d log entries, %+v", failures, logged, stats)
				}
			})
		})
	}
}

func TestBrokenCallbackNeverBlocksReaders(t *testing.T) {
	for how, fail := range map[string]func(){"panic": func() { panic("broken") }, "Goexit": runtime.Goexit} {
		encode, decode := marshalValue, unmarshalValue
		for name, opts := range map[string]Options[int, int]{
			"Tags":      {Tags: func(int, int) []string { fail(); return nil }},
			"TTLFor":    {TTLFor: func(int, int) time.Duration { fail(); return 0 }},
			"Weigher":   {Weigher: func(int, int) int { fail(); return 0 }},
			"LoadMany":  {LoadMany: func(context.Context, []int) (map[int]int, error) { fail(); return nil, nil }},
			"Marshal":   {Marshal: func(any) ([]byte, error) { fail(); return nil, nil }, Unmarshal: decode},
			"Unmarshal": {Marshal: encode, Unmarshal: func([]byte, any) error { fail(); return nil }},
		} {
			t.Run(how+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					nodes := newCluster(t, 2)
					opts.MaxLoads = 1
					cache := newCaches(nodes.hubs, double, opts)[0]
					began := time.Now()
					got, err := cache.GetMany(t.Context(), sequence(10))
					if codec := opts.Marshal != nil; (err == nil) != codec || codec && len(got) != 10 {
						t.Errorf("GetMany() = %v, %v, want an error unless only the codec is broken", got, err)
					}
					if synctest.Wait(); time.Since(began) > 0 || nodes.logs.Len() == 0 {
						t.Errorf("took %v with %d log entries, want 0s and some", time.Since(began), nodes.logs.Len())
					}
				})
			})
		}
	}
}

func TestSoftTimeoutServesOnlyExpiredValues(t *testing.T) {
	for _, invalidateAt := range []time.Duration{0, 50 * time.Millisecond, time.Minute} {
		for node := range 2 {
			synctest.Test(t, func(t *testing.T) {
				opts := Options[int, int64]{
					TTL: time.Second, StaleIfError: 5 * time.Minute, SoftTimeout: 100 * time.Millisecond,
				}
				all := newCaches(newHubs(t, 2), hangOnce(t, 2), opts)
				key := ownedBy(all[0], 0)
				if _, err := all[node].Get(t.Context(), key); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Second)
				var invalidating sync.WaitGroup
				defer invalidating.Wait()
				invalidating.Go(func() {
					time.Sleep(invalidateAt)
					if err := all[1-node].Invalidate(t.Context(), []int{key}); err != nil {
						t.Error(err)
					}
				})
				synctest.Wait()
				got, took, err := getWithin(t, all[node], key, 5*time.Second)
				expired := invalidateAt == time.Minute
				if expired != (got == 1) || expired && took != opts.SoftTimeout {
					t.Errorf("node %d, invalidation at %v: Get() = %d, %v after %v", node, invalidateAt, got, err, took)
				}
			})
		}
	}
}

func TestMaxLoadsCoversReadersAndPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads [2]gauge
		var reading sync.WaitGroup
		var all []*Cache[int, int]
		for i, hub := range newHubs(t, 2) {
			all = append(all, New(hub, "test", func(context.Context, int) (int, error) {
				defer loads[i].enter()()
				time.Sleep(time.Millisecond)
				return 0, nil
			}, Options[int, int]{MaxLoads: 3}))
		}
		for key := range 100 {
			reading.Go(func() {
				if _, err := all[key%2].Get(t.Context(), key); err != nil {
					t.Error(err)
				}
			})
		}
		reading.Wait()
		for i := range loads {
			if _, peak, _ := loads[i].read(); peak != 3 {
				t.Errorf("node %d made %d loads at once, want 3", i, peak)
			}
		}
	})
}

func TestAbandonedCallsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads gauge
		release := make(chan struct{})
		cache := newCaches(newHubs(t, 1), func(context.Context, int) (int, error) {
			defer loads.enter()()
			<-release
			return 1, nil
		}, Options[int, int]{MaxLoads: 100})[0]
		for range 15 {
			if _, err := cache.GetMany(t.Context(), sequence(100)); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("GetMany() = %v, want DeadlineExceeded", err)
			}
		}
		if now, _, _ := loads.read(); now != maxAbandoned+100 {
			t.Errorf("%d calls are running, want %d", now, maxAbandoned+100)
		}
		close(release)
		if got, err := cache.Get(t.Context(), 0); got != 1 {
			t.Errorf("Get() after the calls have returned = %d, %v, want 1", got, err)
		}
		synctest.Wait()
		if c := cache.core(); len(c.slots[0])+len(c.abandoned) > 0 {
			t.Errorf("%d slots and %d abandoned calls remain, want none", len(c.slots[0]), len(c.abandoned))
		}
	})
}

func TestGetManyMayOutlastLoadTimeout(t *testing.T) {
	for nodes := 1; nodes <= 2; nodes++ {
		synctest.Test(t, func(t *testing.T) {
			var loads gauge
			cache := newCaches(newHubs(t, nodes), func(ctx context.Context, key int) (int, error) {
				defer loads.enter()()
				return key, clock.Sleep(ctx, 997*time.Millisecond)
			}, Options[int, int]{MaxLoads: 2})[0]
			got, err := cache.GetMany(t.Context(), sequence(200))
			if _, _, total := loads.read(); len(got) != 200 || total != 200 {
				t.Errorf("%d nodes: %d values after %d loads, want 200 of each: %.99v", nodes, len(got), total, err)
			}
		})
	}
}

func TestWaitForASlotIsBoundedAndNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		cache := newCaches(newHubs(t, 1), func(ctx context.Context, key int) (int, error) {
			return key, clock.Sleep(ctx, time.Until(began.Add(time.Minute)))
		}, Options[int, int]{MaxLoads: 1, ErrorTTL: time.Hour})[0]
		_, err := cache.GetMany(t.Context(), sequence(100))
		if took := time.Since(began); !errors.Is(err, errNoSlot) || took > 20*time.Second {
			t.Errorf("GetMany() = %.99v after %v, want errNoSlot within 20s", err, took)
		}
		time.Sleep(time.Minute)
		if got, err := cache.Get(t.Context(), 99); got != 99 {
			t.Errorf("Get() after the outage = %d, %v, want 99", got, err)
		}
	})
}

func TestLatePanicIsReported(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, time.Minute} { // before and after LoadTimeout
		synctest.Test(t, func(t *testing.T) {
			var loads atomic.Int64
			nodes := newCluster(t, 1)
			cache := newCaches(nodes.hubs, func(context.Context, int) (int, error) {
				if loads.Add(1) > 1 {
					return 1, nil
				}
				time.Sleep(delay)
				panic("late")
			}, Options[int, int]{})[0]
			_, _, _ = getWithin(t, cache, 0, time.Second)
			if _, err := cache.Get(t.Context(), 0); err != nil { // a second load finishes the flight
				t.Error(err)
			}
			time.Sleep(time.Hour)
			panics := nodes.logs.FilterMessageSnippet("panicked").Len()
			if panics != 1 || cache.Stats().LoadErrors != 1 {
				t.Errorf("after %v: %d panics reported, %+v, want 1", delay, panics, cache.Stats())
			}
		})
	}
}
