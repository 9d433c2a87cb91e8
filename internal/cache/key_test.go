package cache

import (
	"context"
	"math"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

func TestInvalidateDropsOnlyEqualKeys(t *testing.T) {
	t.Parallel()
	type private struct {
		shop string
		item int
		day  time.Time
	}
	type public struct{ Item any }
	all, now, changing, ip := newHubs(t, 2), time.Now(), &price{}, netip.MustParseAddr
	for name, keys := range map[string]struct{ read, invalidated, other any }{
		"unexported fields": {private{"a", 1, now}, private{"a", 1, now.Round(0)}, private{"a", 2, now}},
		"zero with a sign":  {public{0.0}, public{math.Copysign(0, -1)}, public{0.5}},
		"pointer":           {changing, changing, "tea"},
		"array":             {[2]byte{1, 2}, [2]byte{1, 2}, [2]byte{2, 1}},
		"time":              {now, now.UTC(), now.Add(1)},
		"address":           {ip("10.0.0.1"), ip("10.0.0.1"), ip("10.0.0.2")},
		"nil":               {nil, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			var version atomic.Int64
			load := func(context.Context, any) (int64, error) { return version.Load(), nil }
			reader := New(all[0], name, load, Options[any, int64]{})
			writer := New(all[1], name, load, Options[any, int64]{})
			expect := func(key any, want int64) {
				t.Helper()
				if got, err := reader.Get(t.Context(), key); err != nil || got != want {
					t.Errorf("Get(%v) = %d, %v, want %d", key, got, err, want)
				}
			}
			expect(keys.read, 0)
			expect(keys.other, 0)

			version.Store(1)
			changing.Cents++
			if err := writer.Invalidate(t.Context(), []any{keys.invalidated}); err != nil {
				t.Fatal(err)
			}

			expect(keys.read, 1)
			expect(keys.other, 0)
		})
	}
}
