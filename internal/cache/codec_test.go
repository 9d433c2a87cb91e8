package cache

import (
	"context"
	"database/sql"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"
)

// expectShared checks that value is loaded once and reaches the other node unchanged.
func expectShared[V any](t *testing.T, all []*Hub, name string, value V) {
	t.Helper()
	expectLoads(t, all, name, value, 1)
}

func expectLoads[V any](t *testing.T, all []*Hub, name string, value V, want int64) {
	t.Helper()
	var loads atomic.Int64
	load := func(context.Context, int) (V, error) { loads.Add(1); return value, nil }
	var opts Options[int, V]
	for _, cache := range []*Cache[int, V]{New(all[0], name, load, opts), New(all[1], name, load, opts)} {
		if got, err := cache.Get(t.Context(), 1); err != nil || !reflect.DeepEqual(got, value) {
			t.Errorf("%s: got %#v (%v), want %#v", name, got, err, value)
		}
	}
	if loads.Load() != want {
		t.Errorf("%s: loads = %d, want %d", name, loads.Load(), want)
	}
}

type password string

func (password) MarshalText() ([]byte, error) { return []byte("***"), nil }

func TestCodecPreservesValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type Base struct{ ID int }
		type row struct {
			Base
			time.Time
			ID uint8
		}
		tokyo, err := time.LoadLocation("Asia/Tokyo")
		if err != nil {
			t.Fatal(err)
		}
		all, day := newHubs(t, 2), time.Date(2026, 3, 1, 0, 0, 0, 5, time.UTC)

		expectShared(t, all, "zones", [6]time.Time{{}, day, day.Local(), day.In(tokyo),
			day.In(time.FixedZone("", 7200)), day.In(time.FixedZone("CET", 3600))})
		expectShared(t, all, "nullable time", sql.NullTime{Time: day, Valid: true})
		expectShared(t, all, "embedded", row{Base{-1}, day, 2})
		expectShared(t, all, "nil and empty", [3][]byte{nil, {}, {1}})
		expectShared(t, all, "text for logs", password("secret"))
		expectLoads(t, all, "pointer", &price{1}, 2)
		expectLoads(t, all, "slice", []price{{1}}, 2)
		expectLoads(t, all, "map", map[int]price{1: {1}}, 2)
	})
}

func TestCacheRejectsValuesOfAnotherType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type before struct{ Cents int }
		type after struct{ Cents, Tax int }
		all := newHubs(t, 2)
		New(all[0], "prices", func(context.Context, int) (before, error) { return before{100}, nil },
			Options[int, before]{})
		cache := New(all[1], "prices", func(context.Context, int) (after, error) { return after{100, 19}, nil },
			Options[int, after]{})

		for key := range 30 {
			if got, err := cache.Get(t.Context(), key); err != nil || got.Tax != 19 {
				t.Fatalf("Get(%d) = %v, %v, want Tax 19", key, got, err)
			}
		}
	})
}
