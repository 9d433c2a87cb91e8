package cache

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
)

// remoteKeys returns count keys that node 1 owns.
func remoteKeys(c *Cache[int, int], count int) []int {
	local := func(key int) bool { return c.core().owner(c.core().hub.nodes(), key) != "1" }
	return slices.DeleteFunc(sequence(10*count), local)[:count]
}

func TestHungKeyDoesNotHoldUpItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var loads gauge
		var keys []int
		all := newCaches(newHubs(t, 2), func(ctx context.Context, key int) (int, error) {
			switch loads.enter()(); key {
			case keys[0]:
				return 0, clock.Sleep(ctx, time.Hour)
			case keys[1]:
				return 0, ErrNotFound
			case keys[2]:
				return key, clock.Sleep(ctx, 450*time.Millisecond)
			}
			return key, nil
		}, Options[int, int]{})
		keys = remoteKeys(all[0], 20)
		if _, err := all[1].GetMany(t.Context(), keys[10:]); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		got, _ := all[0].GetMany(ctx, keys)
		if _, _, total := loads.read(); len(got) != 18 || total != 20 || all[0].core().inFlight(box(keys)) {
			t.Errorf("GetMany() = %d values after %d loads, want 18 after 20, and no flight left", len(got), total)
		}
	})
}

func TestPeersBypassAStalledOwnerUntilItRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recovered atomic.Bool
		hubs := newHubs(t, 2)
		healthy := New(hubs[0], "test", func(context.Context, int) (int, error) { return 0, nil }, Options[int, int]{})
		New(hubs[1], "test", func(ctx context.Context, _ int) (int, error) {
			if !recovered.Load() {
				<-ctx.Done()
			}
			return 1, clock.Sleep(ctx, 300*time.Millisecond)
		}, Options[int, int]{})
		for second, key := range remoteKeys(healthy, 60) {
			recovered.Store(second >= 40)
			got, took, err := getWithin(t, healthy, key, 500*time.Millisecond)
			if second > 10 && err != nil || second > 50 && got != 1 {
				t.Fatalf("Get() after %d s = %d, %v, want a value, finally from the owner", second, got, err)
			}
			time.Sleep(time.Second - took)
		}
	})
}

func TestCodecErrorsAreReported(t *testing.T) {
	broken := errors.New("broken")
	for node, opts := range []Options[int, int]{
		{Marshal: marshalValue, Unmarshal: func([]byte, any) error { return broken }},
		{Marshal: func(any) ([]byte, error) { return nil, broken }, Unmarshal: unmarshalValue},
	} {
		synctest.Test(t, func(t *testing.T) {
			all := newCaches(newHubs(t, 2), double, opts)
			got, err := all[0].GetMany(t.Context(), remoteKeys(all[0], 5))
			if synctest.Wait(); len(got) != 5 || all[node].Stats().LoadErrors != 5 {
				t.Errorf("got %v, %v, %+v, want 5 each", got, err, all[node].Stats())
			}
		})
	}
}
