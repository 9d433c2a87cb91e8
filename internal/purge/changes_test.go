package purge

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
)

// Nodes purge at random, through spills and compactions. Whatever a node then says about an earlier epoch must agree
// with the full history.
func TestChangesAgreeWithHistory(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := newPeers(t, 3, func(o *options) { o.MaxGenerations = 32 })
		var history []string // the scope of each epoch, starting at 1
		listed := 0
		for range 300 {
			scope := fmt.Sprint(random.IntN(80))
			if random.IntN(150) == 0 {
				scope = whole
			}
			receipt := p.request(random.IntN(3), scope)
			history = append(history, scope)

			since, want := max(len(history)-random.IntN(40), 0), map[string]uint64{}
			for i, scope := range history[since:] {
				want[scope] = uint64(since + i + 1)
			}
			got, err := p.registers[random.IntN(3)].Changes(t.Context(), shop, uint64(since))
			isListed := got.Floor <= uint64(since)
			if err != nil || got.Epoch != receipt.Epoch || (isListed && !maps.Equal(got.Purged, want)) {
				t.Fatalf("seed %d: Changes(%d) = %+v, %v, want %v", seed, since, got, err, want)
			}
			if isListed {
				listed++
			}
		}
		if listed < 50 {
			t.Errorf("seed %d: %d lists, want many", seed, listed)
		}
	}
}
