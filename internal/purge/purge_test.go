package purge

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestPurgeInvalidatesEarlierFetches(t *testing.T) {
	p := newPeers(t, 3)
	before := p.current(0)
	p.wants(true, before, "tag:red", "url:/a")

	receipt := p.request(1, "tag:red", "tag:green")
	if len(receipt.Unconfirmed) > 0 || receipt.Epoch <= before {
		t.Errorf("Purge = %+v, want no unconfirmed nodes and an epoch above %d", receipt, before)
	}
	p.wants(false, before, "url:/a", "tag:red")
	p.wants(false, before, "tag:green")
	p.wants(true, before, "url:/a", "tag:blue")
	p.wants(true, receipt.Epoch, "url:/a", "tag:red")
	if other := p.registers[0].Alive("another tenant", 0, "tag:red"); !other {
		t.Error("purge affected another tenant")
	}

	p.request(2, whole)
	p.wants(false, receipt.Epoch, "url:/a")
	p.wants(false, receipt.Epoch)
	p.wants(true, p.current(0), "tag:red")
}

func TestPurgeInvalidatesFetchInFlight(t *testing.T) {
	p := newPeers(t, 2)
	began := p.current(1)            // the fetch begins
	p.request(0, "tag:red")          // the page changes after the origin has responded
	p.wants(false, began, "tag:red") // the response is cached with the old epoch and so is invalid
}

// Registers converge regardless of the order of purges, notifications and store reads.
func TestApplyConvergesInAnyOrder(t *testing.T) {
	p := newPeers(t, 1)
	random := rand.New(rand.NewPCG(1, 0))
	var received []proto.Notification
	for range 300 {
		scope := fmt.Sprint("tag:", random.IntN(20))
		if random.IntN(50) == 0 {
			scope = whole
		}
		received = append(received, proto.Purge{Tenant: shop, Scope: scope, Epoch: p.request(0, scope).Epoch})
	}
	for range 20 {
		other := p.add(1)
		readAt := random.IntN(len(received))
		for i, n := range random.Perm(len(received)) {
			if i == readAt {
				p.current(1)
			}
			other.Apply(received[n])
			other.Apply(received[n/2])
		}
		for epoch := range p.current(0) + 2 {
			for tag := range 20 {
				scope := fmt.Sprint("tag:", tag)
				if a, b := p.alive(0, epoch, scope), p.alive(1, epoch, scope); a != b {
					t.Fatalf("Alive(%d, %s) = %v on n0 and %v on n1, want equal", epoch, scope, a, b)
				}
			}
		}
		p.registers = p.registers[:1]
	}
}

func TestPurgeConcurrentAcrossNodes(t *testing.T) { synctest.Test(t, purgeConcurrently) }

func purgeConcurrently(t *testing.T) {
	p := newPeers(t, 4)
	p.store.Inject(fake.Put, fake.Delay(time.Millisecond)) // so that the purges overlap
	const each = 100
	var purgers sync.WaitGroup
	var mu sync.Mutex
	epochs := map[uint64][]string{}
	for i := range p.registers {
		for n := range each {
			purgers.Go(func() {
				scope := fmt.Sprintf("tag:%d-%d", i, n)
				before := p.current(i)
				receipt := p.request(i, scope)
				if receipt.Epoch <= before {
					t.Errorf("Purge epoch = %d, want above %d", receipt.Epoch, before)
				}
				p.wants(false, before, scope)
				p.wants(true, receipt.Epoch, scope)
				mu.Lock()
				defer mu.Unlock()
				epochs[receipt.Epoch] = append(epochs[receipt.Epoch], fmt.Sprint(i))
			})
		}
	}
	purgers.Wait()
	for epoch, by := range epochs {
		if slices.Sort(by); len(slices.Compact(by)) != 1 {
			t.Errorf("epoch %d was issued by several nodes: %v", epoch, by)
		}
	}
	if len(epochs) >= 4*each {
		t.Errorf("%d writes for %d concurrent purges, want fewer", len(epochs), 4*each)
	}
}

// A purge takes effect even if the store's reply is lost, and its epoch is not issued twice.
func TestPurgeRetriesAmbiguousWrite(t *testing.T) {
	p := newPeers(t, 2)
	before := p.current(1)
	var times atomic.Int32
	lose := func(op *fake.Op) error {
		err := op.Apply()
		if times.Add(1) == 1 {
			return store.ErrAmbiguous
		}
		return err
	}
	p.store.Inject(fake.Put, lose)
	first := p.request(0, "tag:red")
	p.wants(false, before, "tag:red")
	if second := p.request(1, "tag:green"); second.Epoch <= first.Epoch || times.Load() != 3 {
		t.Errorf("got epochs %d and %d after %d writes, want increasing epochs and 3 writes",
			first.Epoch, second.Epoch, times.Load())
	}
}

func TestPurgeWithStoreUnavailable(t *testing.T) {
	p := newPeers(t, 2)
	before := p.current(1)
	down := fake.Fail(store.ErrUnavailable)
	p.store.Inject(fake.Get, down)
	if _, err := p.registers[0].Purge(t.Context(), shop, "tag:red"); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Purge error = %v, want ErrUnavailable", err)
	}
	if !p.alive(1, before, "tag:red") {
		t.Error("a purge was published without being stored")
	}
	p.outOfSync.Store(true)
	if _, err := p.registers[1].Current(t.Context(), shop); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Current error = %v, want ErrUnavailable", err)
	}
	p.store.Inject(fake.Get, nil)
	p.request(0, "tag:red")
	p.wants(false, before, "tag:red")
}

// If the first attempt is ambiguous, Purge must report that even when the retry fails definitively.
func TestPurgeReportsAmbiguousOutcome(t *testing.T) {
	p := newPeers(t, 1)
	down := fake.Fail(store.ErrUnavailable)
	lose := func(op *fake.Op) error {
		_ = op.Apply()
		p.store.Inject(fake.Get, down)
		return store.ErrAmbiguous
	}
	p.store.Inject(fake.Put, lose)
	_, err := p.registers[0].Purge(t.Context(), shop, "tag:red")
	if !errors.Is(err, store.ErrAmbiguous) || errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Purge error = %v, want only ErrAmbiguous", err)
	}
}

func TestPurgeFailsAfterRepeatedConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 1)
		lose := fake.FailAfter(store.ErrConflict)
		p.store.Inject(fake.Put, lose)
		if _, err := p.registers[0].Purge(t.Context(), shop, "tag:red"); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Purge error = %v, want ErrUnavailable", err)
		}
	})
}

func TestPurgeDropsExpiredGenerations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2, func(o *options) { o.Lifetime, o.MaxAge = time.Hour, 24*time.Hour })
		p.current(1)
		p.request(0, "tag:old")
		time.Sleep(time.Hour + time.Millisecond)
		p.request(0, "tag:new")
		stored, err := p.store.Get(t.Context(), proto.PurgesKey(shop))
		if err != nil {
			t.Fatal(err)
		}
		record, err := proto.DecodePurgeRecord(stored.Value)
		if err != nil || len(record.Generations) != 1 || record.Generations[0].Scope != "tag:new" || record.Floor != 0 {
			t.Errorf("stored record = %+v, %v, want only tag:new and floor 0", record, err)
		}
		p.registers[1].RaiseBarrier()
		p.wants(true, 0, "tag:old")
		p.wants(false, 0, "tag:new")
	})
}

func TestPurgeCompactsGenerations(t *testing.T) {
	p := newPeers(t, 2, func(o *options) { o.MaxGenerations = 10 })
	p.current(1)
	var epochs []uint64
	for n := range 11 {
		epochs = append(epochs, p.request(0, fmt.Sprint("tag:", n)).Epoch)
	}
	p.wants(false, epochs[4], "never purged") // below the compaction floor
	p.wants(true, epochs[5], "never purged")
	p.wants(true, epochs[10], "never purged")
	for n := range 11 {
		p.wants(false, epochs[n]-1, fmt.Sprint("tag:", n))
	}
	if compactions := p.registers[0].Stats().Compactions; compactions != 1 {
		t.Errorf("Compactions = %d, want 1", compactions)
	}
}

func TestPurgeRejectsInvalidCalls(t *testing.T) {
	p := newPeers(t, 1)
	r := p.registers[0]
	for name, scopes := range map[string][]string{
		"no scope":  nil,
		"too many":  make([]string, MaxScopes+1),
		"too long":  {string(make([]byte, MaxScopeBytes+1))},
		"one of it": {"tag:red", string(make([]byte, MaxScopeBytes+1))},
	} {
		if _, err := r.Purge(t.Context(), shop, scopes...); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: Purge error = %v, want ErrInvalid", name, err)
		}
	}
	r.Close()
	if _, err := r.Purge(t.Context(), shop, "tag:red"); !errors.Is(err, ErrClosed) {
		t.Errorf("Purge after Close: error = %v, want ErrClosed", err)
	}
	if _, err := r.Current(t.Context(), "unknown"); !errors.Is(err, ErrClosed) {
		t.Errorf("Current after Close: error = %v, want ErrClosed", err)
	}
}

func TestPurgeQueueIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 1)
		release := make(chan struct{})
		hold := func(op *fake.Op) error { <-release; return op.Apply() }
		p.store.Inject(fake.Get, hold)
		var purgers sync.WaitGroup
		var busy atomic.Int32
		for n := range maxWaiting + 10 {
			purgers.Go(func() {
				_, err := p.registers[0].Purge(t.Context(), shop, fmt.Sprint("tag:", n))
				if errors.Is(err, ErrBusy) {
					busy.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			})
			synctest.Wait() // let the first purge leave the queue before adding the others
		}
		close(release)
		purgers.Wait()
		if busy.Load() != 9 {
			t.Errorf("%d were refused, want 9: one is being written and %d wait", busy.Load(), maxWaiting)
		}
	})
}

func TestPurgePacedBoundsWrites(t *testing.T) {
	const anyWrite = fake.Put | fake.Transact
	for _, clients := range []int{1, 20} {
		synctest.Test(t, func(t *testing.T) {
			p := newPeers(t, 1)
			p.store.Inject(anyWrite, fake.Delay(time.Millisecond))
			const duration = 3 * time.Second
			until := time.Now().Add(duration)
			var visitors sync.WaitGroup
			for c := range clients {
				visitors.Go(func() {
					for sent := time.Now(); sent.Before(until); sent = time.Now() {
						_, err := p.registers[0].PurgePaced(t.Context(), shop, page(c))
						if took := time.Since(sent); err != nil || took > 2*paceInterval {
							t.Errorf("PurgePaced = %v after %v, want success within two intervals", err, took)
							return
						}
					}
				})
			}
			visitors.Wait()
			got, want := p.store.Calls(anyWrite), paceBurst+int64(duration/paceInterval)+3
			if t.Logf("%d clients: %d writes in %v", clients, got, duration); got > want {
				t.Errorf("want at most %d", want)
			}
		})
	}
}
