package cluster

import (
	"fmt"
	"testing"
)

func TestOwnerSpreadsKeysEvenly(t *testing.T) {
	members := []string{"n1", "n2", "n3"}
	owned, moved := map[string]int{}, 0
	const keys = 3000
	for i := range keys {
		key := fmt.Sprint("http://shop.example/products/", i)
		before := Owner(members, key)
		owned[before]++
		if after := Owner(members[:2], key); before != "n3" && after != before {
			moved++
		}
	}
	for _, name := range members {
		if owned[name] < keys/4 || owned[name] > keys/2 {
			t.Errorf("%s owns %d of %d keys, want about a third", name, owned[name], keys)
		}
	}
	if moved > 0 {
		t.Errorf("%d keys moved between the remaining members, want 0", moved)
	}
}
