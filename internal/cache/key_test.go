package cache

import (
	"context"
	"crypto/sha256"
	"math"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/membership/inspect"
	"klatch/internal/sys/redact"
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

func TestEntriesMaskByteArraysInKeys(t *testing.T) {
	t.Parallel()
	type key struct {
		shop  string
		token [32]byte
	}
	hub := newHubs(t, 1)[0]
	c := New(hub, "logins", func(context.Context, key) (int, error) { return 1, nil }, Options[key, int]{})
	if _, err := c.Get(t.Context(), key{"tea", sha256.Sum256(nil)}); err != nil {
		t.Fatal(err)
	}
	got, err := hub.Entries(t.Context(), inspect.EntryQuery{Space: "logins", Limit: 1})
	if want := "[tea " + redact.Ellipsis; err != nil || len(got.List) != 1 ||
		!strings.HasPrefix(got.List[0].Name, want) {
		t.Errorf("Entries = %+v, %v, want one named %s", got, err, want)
	}
	if keyScope([2]byte{1, 200}) != keyScope([2]uint16{1, 200}) {
		t.Error("the way that a byte array prints changes its purge scope, which all versions must agree on")
	}
}
