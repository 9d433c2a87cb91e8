package cache

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

func FuzzCacheWorksWithAnyName(f *testing.F) {
	for _, name := range []string{"", "shop/prices", "\xff", strings.Repeat("é", 38), strings.Repeat("/", 500)} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		synctest.Test(t, func(t *testing.T) {
			loads := 0
			load := func(context.Context, int) (int, error) { loads++; return loads, nil }
			hubs := newHubs(t, 2)
			all := []*Cache[int, int]{
				New(hubs[0], name, load, Options[int, int]{}), New(hubs[1], name, load, Options[int, int]{}),
			}
			for want := 1; want <= 2; want++ {
				for _, cache := range append(all, all...) {
					if got, err := cache.Get(t.Context(), 0); got != want || err != nil {
						t.Fatalf("Get() = %d, %v, want the value of load %d", got, err, want)
					}
				}
				if err := all[0].Invalidate(t.Context(), []int{0}); err != nil {
					t.Fatal(err)
				}
			}
			if Space(name+"a") == Space(name+"b") {
				t.Errorf("two names have the space %q", Space(name+"a"))
			}
		})
	})
}

// Nodes of 0.3.0 use the same space, and must get this release's invalidations.
func TestSpaceKeepsANameThatFits(t *testing.T) {
	name := "a%2Fb #é" + strings.Repeat("x", 65)
	if got, want := Space(name), "cache:"+name; got != want {
		t.Errorf("Space() = %q, want %q", got, want)
	}
}
