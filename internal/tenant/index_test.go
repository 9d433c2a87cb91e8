package tenant

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
)

func TestIndexMatchesMap(t *testing.T) {
	const keys = 3000
	random := rand.New(rand.NewPCG(1, 2))
	x, want := newIndex[int](), map[string]int{}
	check := func(x *index[int], want map[string]int) {
		t.Helper()
		if got := maps.Collect(x.all()); !maps.Equal(got, want) || x.len() != len(want) {
			t.Fatalf("all() has %d entries and len() = %d, want the %d of the map", len(got), x.len(), len(want))
		}
		for i := range keys {
			if key := fmt.Sprint(i); x.get(key) != want[key] {
				t.Fatalf("get(%s) = %d, want %d", key, x.get(key), want[key])
			}
		}
	}
	for _, removePercent := range []int{0, 30, 50, 100, 100, 10} {
		snapshot, wantSnapshot := x, maps.Clone(want)
		for i := range keys {
			if key := fmt.Sprint(random.IntN(keys)); random.IntN(100) < removePercent {
				x.remove(key)
				delete(want, key)
			} else {
				x.set(key, i+1)
				want[key] = i + 1
			}
		}
		check(&x, want)
		check(&snapshot, wantSnapshot)
	}
}
