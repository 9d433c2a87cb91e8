package purge

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func page(n int) string { return fmt.Sprintf("url:/products/%05d/reviews", n) }

// fill purges pages from up to end on node 0, one per call.
func (p *peers) fill(from, end int) {
	p.t.Helper()
	for n := from; n < end; n++ {
		p.request(0, page(n))
	}
}

// wantsPurged checks that node i has the generations that fill(0, end) made on an empty store, and no floor.
func (p *peers) wantsPurged(i, end int) {
	p.t.Helper()
	for n := range end {
		if p.alive(i, uint64(n), page(n)) || !p.alive(i, uint64(n+1), page(n)) {
			p.t.Fatalf("n%d: %s does not have generation %d", i, page(n), n+1)
		}
	}
}

func TestPurgeCostIsIndependentOfHistory(t *testing.T) {
	p := newPeers(t, 2)
	var written, read atomic.Int64
	p.store.Inject(fake.Put|fake.Transact, func(op *fake.Op) error {
		written.Add(int64(len(op.Value)))
		for _, c := range op.Changes {
			written.Add(int64(len(c.Value)))
		}
		return op.Apply()
	})
	p.store.Inject(fake.Get, func(op *fake.Op) error {
		stored, _ := p.store.Store.Get(op.Context, op.Key) // a missing record has no bytes
		read.Add(int64(len(stored.Value)))
		return op.Apply()
	})
	const round = 2000
	for n := range 3 * round {
		p.request(0, page(n))
		p.current(1)
		if n%round == round-1 {
			w, r := written.Swap(0)/round, read.Swap(0)/round
			t.Logf("after %d purges: %d bytes written and %d read per purge", n+1, w, r)
			if w > 1200 || r > 1800 {
				t.Fatal("want at most 1200 and 1800")
			}
		}
	}
	if p.registers[0].Stats().Compactions == 0 {
		t.Error("Compactions = 0, want at least 1")
	}
	for i, r := range p.registers {
		if n := len(r.tenants[shop].scopes); n > 4096+1024+128+16 {
			t.Errorf("n%d holds %d generations, want no more than the store", i, n)
		}
	}
}

// Nodes purge and read in random order without notifications. Each read must reflect exactly the purges so far.
func TestLevelsAgreeWithModel(t *testing.T) {
	for seed, scopes := range []int{20, 200, 5000} {
		synctest.Test(t, func(t *testing.T) {
			p := newPeers(t, 4, func(o *options) { o.MaxGenerations = 1100 })
			p.deaf.Store(true)
			p.outOfSync.Store(true)
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			model := map[string]uint64{}
			for range 300 {
				batch := make([]string, 1+random.IntN(1<<random.IntN(8)))
				for i := range batch {
					batch[i] = page(random.IntN(scopes))
				}
				epoch := p.request(random.IntN(1+random.IntN(3)), batch...).Epoch
				for _, scope := range batch {
					model[scope] = epoch
				}
				time.Sleep(time.Second)
				i := random.IntN(1 + random.IntN(4))
				if got := p.current(i); got != epoch {
					t.Fatalf("n%d: Current = %d, want %d", i, got, epoch)
				}
				state := p.registers[i].tenants[shop]
				if scopes <= 1100 && state.floor != 0 {
					t.Fatalf("n%d: floor = %d after purging %d scopes repeatedly, want 0", i, state.floor, scopes)
				}
				for scope, want := range model {
					if got := state.scopes[scope]; max(got, state.floor) != max(want, state.floor) {
						t.Fatalf("n%d: generation of %s = %d, want %d", i, scope, got, want)
					}
				}
			}
		})
	}
}

func TestLevelsReadDuringSpill(t *testing.T) {
	const stored = 180 // in levels 0, 1 and 2
	for _, level := range []int{1, 2} {
		for _, more := range []int{20, 200, 1200} {
			p := newPeers(t, 1)
			p.fill(0, stored)
			p.deaf.Store(true)
			var done atomic.Bool
			p.store.Inject(fake.Get, func(op *fake.Op) error {
				if op.Key == (proto.PurgeLink{Level: level}).Key(shop) && !done.Swap(true) {
					p.fill(stored, stored+more)
				}
				return op.Apply()
			})
			p.add(1)
			p.wantsPurged(1, int(p.current(1)))
			if !done.Load() || p.current(1) < stored {
				t.Errorf("level %d read: %t, epoch %d; want all earlier purges", level, done.Load(), p.current(1))
			}
		}
	}
}

func TestLevelsFailSafeIfOneIsLost(t *testing.T) {
	link := proto.PurgeLink{Level: 1, Epoch: 34}
	for name, value := range map[string][]byte{
		"missing":     nil,
		"corrupt":     []byte("garbage"),
		"rolled back": proto.PurgeRecord{Epoch: 17}.Encode(),
		"cyclic":      proto.PurgeRecord{Epoch: 34, Older: link}.Encode(),
	} {
		t.Run(name, func(t *testing.T) {
			p := newPeers(t, 1)
			p.fill(0, 40)
			err := p.store.Delete(t.Context(), link.Key(shop), store.Any)
			if err == nil && value != nil {
				_, err = p.store.Put(t.Context(), link.Key(shop), value, store.PutOptions{TTL: store.Forever})
			}
			if err != nil {
				t.Fatal(err)
			}
			p.add(1)
			p.wants(false, 30, page(30))
			p.fill(40, 60) // replaces the level
			p.add(2)
			p.wants(false, 30, page(30))
			p.wants(false, 59, page(59))
			p.wants(true, 59, page(30))
		})
	}
}

func TestLevelsRetryAmbiguousSpill(t *testing.T) {
	p := newPeers(t, 2)
	p.fill(0, 16)
	p.store.Inject(fake.Transact, fake.FailAfter(store.ErrAmbiguous))
	epoch := p.request(0, "tag:red").Epoch
	p.add(2)
	p.wants(false, epoch-1, "tag:red")
	p.wantsPurged(2, 16)
}

// A head with more generations than its capacity is split by the next purge.
func TestLevelsSplitLargeHead(t *testing.T) {
	p := newPeers(t, 1)
	old := proto.PurgeRecord{Epoch: 2000}
	for n := range 2000 {
		g := proto.Generation{Scope: page(n), Epoch: uint64(n + 1), Time: time.Now()}
		old.Generations = append(old.Generations, g)
	}
	_, err := p.store.Put(t.Context(), proto.PurgesKey(shop), old.Encode(), store.PutOptions{TTL: store.Forever})
	if err != nil {
		t.Fatal(err)
	}
	p.fill(2000, 2001)
	p.add(1)
	p.wantsPurged(0, 2001)
	p.wantsPurged(1, 2001)
	if head, err := p.store.Get(t.Context(), proto.PurgesKey(shop)); err != nil || len(head.Value) > 100 {
		t.Errorf("head has %d bytes, error %v; want at most 100", len(head.Value), err)
	}
}
