package cache

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
)

func echo[T any](_ context.Context, key T) (T, error) { return key, nil }

func TestHitDoesNotAllocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := New(newHubs(t, 1)[0], "test", echo[string], Options[string, string]{})
		get := func() {
			if got, err := cache.Get(t.Context(), t.Name()); got != t.Name() {
				t.Errorf("Get() = %q, %v, want the key", got, err)
			}
		}
		if got := testing.AllocsPerRun(1000, get); got != 0 {
			t.Errorf("a hit makes %v allocations, want none", got)
		}
	})
}

func TestKeysWithTheSameHashKeepTheirValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newCaches(newHubs(t, 2), echo[int], Options[int, int]{})
		key, owner := ownedBy(all[0], 1), all[1].core()
		other := key + 1
		if _, err := all[1].Get(t.Context(), other); err != nil {
			t.Fatal(err)
		}
		collide := func() { owner.values.Set(owner.hash(key), owner.peek(other)) }
		for node, cache := range all {
			collide()
			if got, err := cache.Get(t.Context(), key); got != key || err != nil {
				t.Errorf("Get(%d) on node %d = %d, %v, want the key", key, node, got, err)
			}
		}
		collide()
		if got, err := all[1].GetMany(t.Context(), []int{key}); !reflect.DeepEqual(got, map[int]int{key: key}) {
			t.Errorf("GetMany(%d) = %v, %v, want the key", key, got, err)
		}
	})
}

func TestNilIsAKeyAndAValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := New(newHubs(t, 1)[0], "test", echo[error], Options[error, error]{})
		for range 2 {
			if got, err := cache.Get(t.Context(), nil); got != nil || err != nil {
				t.Errorf("Get(nil) = %v, %v, want nil", got, err)
			}
		}
		if got := cache.Stats().Loads; got != 1 {
			t.Errorf("got %d loads, want 1", got)
		}
	})
}

func TestUntypedOptionsKeepEveryField(t *testing.T) {
	var opts Options[int, int]
	for _, value := range reflect.ValueOf(&opts).Elem().Fields() {
		if value.Kind() == reflect.Func {
			value.Set(reflect.MakeFunc(value.Type(), nil))
		} else {
			value.Set(reflect.ValueOf(1).Convert(value.Type()))
		}
	}
	for field, value := range reflect.ValueOf(untypedOptions(opts)).Fields() {
		if value.IsZero() {
			t.Errorf("%s is zero, want it set", field.Name)
		}
	}
}
