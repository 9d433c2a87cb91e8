package klatch_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "klatch"
	"klatch/internal/testkit/nodetest"
)

func TestCacheDropsDeletedValueAfterItsTTL(t *testing.T) {
	for staleIfError, want := range map[time.Duration]error{0: sql.ErrNoRows, -1: sql.ErrNoRows, time.Minute: nil} {
		synctest.Test(t, func(t *testing.T) {
			var deleted atomic.Bool
			keys := NewCache(nodetest.Open(t, Config{Store: "memory:"}), "keys",
				func(context.Context, string) (string, error) {
					if deleted.Load() {
						return "", sql.ErrNoRows
					}
					return "ann", nil
				}, CacheOptions[string, string]{TTL: time.Second, StaleIfError: staleIfError})
			if _, err := keys.Get(t.Context(), "key"); err != nil {
				t.Fatal(err)
			}
			deleted.Store(true)
			time.Sleep(900 * time.Millisecond)
			if _, err := keys.Get(t.Context(), "key"); err != nil { // starts a refresh, which fails
				t.Errorf("StaleIfError %v: Get() within the TTL = %v, want nil", staleIfError, err)
			}
			time.Sleep(100 * time.Millisecond)
			if got, err := keys.Get(t.Context(), "key"); !errors.Is(err, want) {
				t.Errorf("StaleIfError %v: Get() after the TTL = %q, %v, want %v", staleIfError, got, err, want)
			}
		})
	}
}

func TestCacheTTLDefaultsToTenMinutes(t *testing.T) {
	for _, c := range []struct {
		ttl, wait time.Duration
		wantLoad  int
	}{
		{0, 10*time.Minute - time.Second, 1},
		{0, 10 * time.Minute, 2},
		{-1, time.Hour, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var loads atomic.Int64
			cache := NewCache(nodetest.Open(t, Config{Store: "memory:"}), "loads",
				func(context.Context, string) (int, error) {
					return int(loads.Add(1)), nil
				}, CacheOptions[string, int]{TTL: c.ttl})
			if _, err := cache.Get(t.Context(), "key"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(c.wait)
			if got, err := cache.Get(t.Context(), "key"); got != c.wantLoad || err != nil {
				t.Errorf("TTL %v: Get() after %v = load %d, %v, want load %d", c.ttl, c.wait, got, err, c.wantLoad)
			}
		})
	}
}
