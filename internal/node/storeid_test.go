package node

import (
	"crypto/rand"
	"sync"
	"testing"

	"klatch/store/memory"
)

func TestStoreIDIsEqualOnAllNodes(t *testing.T) {
	s, other := memory.New(memory.Options{}), memory.New(memory.Options{})
	defer s.Close()
	defer other.Close()
	ids := make([]string, 8)
	var nodes sync.WaitGroup
	for i := range ids {
		nodes.Go(func() {
			var err error
			if ids[i], err = storeID(t.Context(), s, rand.Text()); err != nil {
				t.Error(err)
			}
		})
	}
	nodes.Wait()
	for _, id := range ids {
		if id == "" || id != ids[0] {
			t.Fatalf("ids differ: %q", ids)
		}
	}
	if id, err := storeID(t.Context(), other, rand.Text()); err != nil || id == ids[0] {
		t.Errorf("another store has the id %q, %v", id, err)
	}
}
