package purge

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
)

func logged(maxGenerations int) func(*options) {
	return func(o *options) {
		o.MaxGenerations = maxGenerations
		o.Logged = func(string) bool { return true }
	}
}

// Nodes purge at random, through spills and compactions, and miss some notifications. Whatever a node then says about
// an earlier epoch must agree with the full history.
func TestLogAgreesWithHistory(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := newPeers(t, 3, logged(32))
		var history []string // the scope of each epoch, starting at 1
		listed, overtaken := 0, 0
		for range 300 {
			scope := fmt.Sprint(random.IntN(80))
			if random.IntN(150) == 0 {
				scope = whole
			}
			p.deaf.Store(random.IntN(5) == 0)
			receipt := p.request(random.IntN(3), scope)
			for i, earlier := range history {
				if epoch := uint64(i + 1); earlier == scope && receipt.Previous[scope] < epoch {
					t.Fatalf("seed %d: Previous[%q] = %d, want >= %d", seed, scope, receipt.Previous[scope], epoch)
				}
			}
			history = append(history, scope)

			r, since := p.registers[random.IntN(3)], max(len(history)-random.IntN(100), 0)
			if reached, err := r.CatchUp(t.Context(), shop, receipt.Epoch); !reached || err != nil {
				t.Fatalf("seed %d: CatchUp = %v, %v, want true", seed, reached, err)
			}
			want := map[string]uint64{}
			for i, scope := range history[since:] {
				want[scope] = uint64(since + i + 1)
			}
			r.TrimLogs(func() {})
			got, err := r.Changes(t.Context(), shop, Query{uint64(since), MaxScopes, func(string) bool { return true }})
			if err != nil || got.Epoch != receipt.Epoch || (!got.AllPurged && !maps.Equal(got.Purged, want)) {
				t.Fatalf("seed %d: Changes(%d) = %+v, %v, want %v", seed, since, got, err, want)
			}
			if got.AllPurged {
				continue
			}
			listed++
			probe := fmt.Sprint(random.IntN(80))
			epoch, alive := r.Advance(shop, uint64(since), probe)
			if alive != (want[probe] == 0) || (alive && epoch != receipt.Epoch) {
				t.Fatalf("seed %d: Advance(%d, %q) = %d, %v after %v", seed, since, probe, epoch, alive, want)
			}
			if alive && !r.Alive(shop, uint64(since), probe) {
				overtaken++
			}
		}
		if listed < 50 || overtaken == 0 {
			t.Errorf("seed %d: %d lists, and %d objects survived a compaction, want many and some",
				seed, listed, overtaken)
		}
	}
}

func TestCatchUpRefusesEpochThatStoreLacks(t *testing.T) {
	p := newPeers(t, 1, logged(0))
	epoch := p.request(0, "tea").Epoch
	before := p.store.Calls(fake.Get)
	if reached, err := p.registers[0].CatchUp(t.Context(), shop, epoch+1); reached || err != nil {
		t.Errorf("CatchUp = %v, %v, want false", reached, err)
	}
	if reads := p.store.Calls(fake.Get) - before; reads > 3 {
		t.Errorf("%d store reads, want at most 3", reads)
	}
}

// Of several purges of one scope, at most one may take itself for the first, however they are batched and forwarded.
func TestPreviousRevealsConcurrentPurges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _, _ := newConnectedPeers(t, 3, logged(0))
		p.store.Inject(fake.Put, fake.Delay(time.Millisecond))
		for round := range 20 {
			scope := fmt.Sprint(round)
			previous := make([]uint64, 9)
			var wg sync.WaitGroup
			for i := range previous {
				wg.Go(func() { p.request(i%3, "other") })
				wg.Go(func() { previous[i] = p.request(i%3, scope).Previous[scope] })
			}
			wg.Wait()
			if slices.Sort(previous); previous[1] == 0 {
				t.Fatalf("Previous = %v, want at most one zero", previous)
			}
		}
	})
}
