package cache

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func liveHeap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

func TestMaxBytesBoundsTheHeap(t *testing.T) {
	const limit = 1 << 20
	type value struct{ attributes [4]string }
	for name, c := range map[string]struct {
		keys int
		load func() (value, error)
		tags int
	}{
		"strings": {keys: 400, load: func() (value, error) {
			var v value
			for i := range v.attributes {
				v.attributes[i] = strings.Repeat("x", 8<<10)
			}
			return v, nil
		}},
		"errors": {keys: 400, load: func() (value, error) { return value{}, errors.New(strings.Repeat("x", 30<<10)) }},
		"tags":   {keys: 400, tags: 200, load: func() (value, error) { return value{}, nil }},
		"empty":  {keys: 5000, load: func() (value, error) { return value{}, nil }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cache := newCaches(newHubs(t, 1), func(context.Context, int) (value, error) { return c.load() },
					Options[int, value]{MaxBytes: limit, ErrorTTL: time.Hour, Tags: func(int, value) []string {
						return make([]string, c.tags)
					}})[0]
				before := liveHeap()
				for key := range c.keys {
					_, _ = cache.Get(t.Context(), key) // fails in one of the cases
				}
				synctest.Wait()
				cache.core().values.CleanUp()
				grown := liveHeap() - before
				if t.Logf("%d KiB", grown>>10); grown < limit/2 || grown > limit*3/2 {
					t.Errorf("the heap has grown by %d bytes, want about %d", grown, limit)
				}
				runtime.KeepAlive(cache)
			})
		})
	}
}

func TestWeigherAndMaxEntriesLimitEntries(t *testing.T) {
	weigh := func(bytes int) func(int, int) int { return func(int, int) int { return bytes } }
	for i, c := range []struct {
		opts Options[int, int]
		want uint64
	}{
		{Options[int, int]{MaxEntries: 7}, 7},
		{Options[int, int]{MaxEntries: 1}, 1},
		{Options[int, int]{MaxEntries: 7, MaxBytes: 1 << 40}, 7},
		{Options[int, int]{Weigher: weigh(10 << 20)}, 6},
		{Options[int, int]{Weigher: weigh(10 << 20), MaxEntries: 20}, 6},
		{Options[int, int]{Weigher: weigh(65 << 20)}, 0},
		{Options[int, int]{Weigher: weigh(-1)}, 50},
	} {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cache := newCaches(newHubs(t, 1), func(context.Context, int) (int, error) { return 0, nil }, c.opts)[0]
				if got, err := cache.GetMany(t.Context(), sequence(50)); len(got) != 50 {
					t.Fatalf("GetMany() = %d values, %v, want 50", len(got), err)
				}
				synctest.Wait()
				got := cache.Stats()
				if got.Entries != c.want || got.Evictions != 50-c.want || got.Bytes > cache.core().opts.MaxBytes {
					t.Errorf("Stats() = %+v, want %d entries and the rest evicted", got, c.want)
				}
			})
		})
	}
}

// The TTL is computed from a deadline, so a peer that computed it again would count the value's age twice.
func TestTTLForSetsTheTTLOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads gauge
		all := newCaches(newHubs(t, 3), func(_ context.Context, seconds int) (time.Time, error) {
			loads.enter()()
			return time.Now().Add(time.Duration(seconds) * time.Second), nil
		}, Options[int, time.Time]{
			TTL: time.Second, TTLFor: func(_ int, expires time.Time) time.Duration { return time.Until(expires) },
		})
		for _, step := range []struct {
			sleep           time.Duration
			node, key, want int
		}{
			{0, 0, 100, 1}, {0, 0, 1000, 2},
			{70 * time.Second, 1, 100, 2}, {0, 2, 100, 2},
			{30 * time.Second, 1, 100, 3}, {0, 2, 100, 3}, {0, 1, 1000, 3},
		} {
			time.Sleep(step.sleep)
			expires, err := all[step.node].Get(t.Context(), step.key)
			if _, _, total := loads.read(); total != step.want || time.Until(expires) <= 0 {
				t.Fatalf("%+v: Get() = %v, %v after %d loads", step, expires, err, total)
			}
		}
		if _, err := all[0].Get(t.Context(), -1); err != nil || all[0].core().peek(-1) != nil {
			t.Errorf("Get() = %v, and the entry is %v, want no error and no entry", err, all[0].core().peek(-1))
		}
	})
}

func TestCachedErrorLeavesKeyPointersToWeigher(t *testing.T) {
	type key struct {
		name string
		live *[1 << 20]byte
	}
	synctest.Test(t, func(t *testing.T) {
		cache := New(newHubs(t, 1)[0], "test", func(context.Context, key) (int, error) { return 0, ErrNotFound },
			Options[key, int]{ErrorTTL: time.Hour, Weigher: func(key, int) int { return 0 }})
		_, err := cache.Get(t.Context(), key{strings.Repeat("x", 1000), new([1 << 20]byte)})
		if bytes := cache.Stats().Bytes; !errors.Is(err, ErrNotFound) || bytes < 1000 || bytes > 2000 {
			t.Errorf("Get() = %v, and takes %d bytes, want ErrNotFound and little more than the name", err, bytes)
		}
	})
}
