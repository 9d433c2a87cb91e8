package identity

import (
	"sync"
	"testing"

	"klatch/store/memory"
)

func TestEnsureGivesAllNodesTheSameID(t *testing.T) {
	s, other := memory.New(memory.Options{}), memory.New(memory.Options{})
	defer s.Close()
	defer other.Close()
	ids := make([]ID, 8)
	var nodes sync.WaitGroup
	for i := range ids {
		nodes.Go(func() {
			var err error
			if ids[i], err = Ensure(t.Context(), s, NewID(Restored)); err != nil {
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
	if id, err := Ensure(t.Context(), other, NewID(Restored)); err != nil || id == ids[0] {
		t.Errorf("another store has the id %q, %v", id, err)
	}
}
