package cache

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
)

// shop is application state that changes under its own lock.
type shop struct {
	sync.Mutex
	Stock map[string]int
}

// newBusyShop returns a shop whose stock keeps changing until the test ends.
func newBusyShop(t *testing.T) *shop {
	s := &shop{Stock: map[string]int{}}
	for i := range 1000 {
		s.Stock[strconv.Itoa(i)] = i
	}
	var stop atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for !stop.Load() {
			s.Lock()
			s.Stock["1"]++
			s.Unlock()
		}
	})
	t.Cleanup(func() {
		stop.Store(true)
		writer.Wait()
	})
	return s
}

// rounds is enough for the runtime to notice a concurrent iteration of a map. The race detector needs only one.
const rounds = 200

// cacheOnTwoNodes loads value under many keys, with the default options.
func cacheOnTwoNodes[V any](t *testing.T, value V) {
	all := newCaches(newHubs(t, 2), func(context.Context, int) (V, error) { return value, nil }, Options[int, V]{})
	for _, cache := range all {
		if _, err := cache.GetMany(t.Context(), sequence(rounds)); err != nil {
			t.Fatal(err)
		}
	}
}

// If the cache reads the stock, the process dies of "concurrent map iteration and map write".
func TestCacheDoesNotReadChangingMemory(t *testing.T) {
	t.Run("value that points to a lock", func(t *testing.T) {
		cacheOnTwoNodes(t, struct{ Shop *shop }{newBusyShop(t)})
	})
	t.Run("value whose lock is elsewhere", func(t *testing.T) {
		cacheOnTwoNodes(t, struct{ Stock map[string]int }{newBusyShop(t).Stock})
	})
	t.Run("key of a failed load", func(t *testing.T) {
		keys := []*shop{newBusyShop(t)}
		load := func(context.Context, *shop) (int, error) { return 0, errors.ErrUnsupported }
		cache := New(newHubs(t, 1)[0], "test", load, Options[*shop, int]{})
		for range rounds {
			if _, err := cache.GetMany(t.Context(), keys); !errors.Is(err, errors.ErrUnsupported) {
				t.Fatalf("GetMany() = %v, want the load's error", err)
			}
		}
	})
	t.Run("panic value", func(t *testing.T) {
		s := newBusyShop(t)
		for range rounds {
			if err := guard(func() error { panic(s) }); !errors.Is(err, errPanic) {
				t.Fatalf("guard() = %v, want errPanic", err)
			}
		}
	})
}
