package purge

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestRaiseBarrierRecoversMissedPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		before := p.current(1)
		p.deaf.Store(true)
		if receipt := p.request(0, "tag:red"); !slices.Equal(receipt.Unconfirmed, []string{"n1"}) {
			t.Errorf("Purge = %+v, want n1 unconfirmed", receipt)
		}
		if !p.alive(1, before, "tag:red") {
			t.Fatal("n1 saw the purge, want the notification dropped")
		}
		time.Sleep(time.Nanosecond)
		p.registers[1].RaiseBarrier()
		time.Sleep(time.Nanosecond) // a read that starts exactly at the barrier is too old
		if p.alive(1, before, "tag:red") {
			t.Error("purged object is alive after RaiseBarrier")
		}
		gets := p.store.Calls(fake.Get)
		p.current(1)
		if p.store.Calls(fake.Get) != gets {
			t.Error("RaiseBarrier caused more than one store read")
		}

		p.request(0, "tag:green")
		p.outOfSync.Store(true)
		if p.alive(1, before, "tag:green") {
			t.Error("purged object is alive while the node is out of sync")
		}
	})
}

func TestRegisterRereadsAfterMaxAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		before := p.current(1)
		p.deaf.Store(true)
		p.request(0, "tag:red")
		time.Sleep(time.Minute)
		if !p.alive(1, before, "tag:red") {
			t.Fatal("n1 saw the purge, want the notification dropped")
		}
		time.Sleep(time.Nanosecond)
		if p.alive(1, before, "tag:red") {
			t.Error("purged object is alive after MaxAge")
		}
	})
}

// While the store is down, cached generations stay usable for a few minutes, unless a notification may have been
// missed.
func TestRegisterHonorsStaleIfError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		p := newPeers(t, 1, func(o *options) {
			o.Down, o.MaxAge, o.StaleIfError = down.Load, time.Minute, 5*time.Minute
		})
		before := p.request(0, "tag:red").Epoch
		p.current(0)
		fail := fake.Fail(store.ErrUnavailable)
		p.store.Inject(fake.Get, fail)
		down.Store(true)
		time.Sleep(6 * time.Minute)
		if got := p.current(0); got != before {
			t.Errorf("epoch %d without the store, want %d", got, before)
		}
		refused := func(when string) {
			if _, err := p.registers[0].Current(t.Context(), shop); !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("%s: Current error = %v, want ErrUnavailable", when, err)
			}
		}
		p.outOfSync.Store(true)
		refused("out of sync")
		p.outOfSync.Store(false)
		time.Sleep(time.Second)
		refused("after StaleIfError")
		p.registers[0].Close()
	})
}

// A purge commits during a slow store read. An out-of-sync node must start a new read rather than join that one.
func TestRegisterDoesNotJoinOldRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		before := p.current(1)
		p.outOfSync.Store(true)
		p.deaf.Store(true)

		release := make(chan struct{})
		hold := func(*fake.Op) error { <-release; return errors.New("timed out") }
		p.store.Inject(fake.Get, hold)
		var slow sync.WaitGroup
		slow.Go(func() { _, _ = p.registers[1].Current(t.Context(), shop) })
		synctest.Wait()
		p.store.Inject(fake.Get, nil)

		p.request(0, "tag:red")
		time.Sleep(joinWithin + 1)
		if p.alive(1, before, "tag:red") {
			t.Error("purged object is alive")
		}
		close(release)
		slow.Wait()
	})
}

// A purge commits while the reply to a store read is in flight. The callers that an out-of-sync node gets after the
// purge join that read, and must then share another.
func TestRegisterRereadsAfterJoiningAnEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		before := p.current(1)
		p.outOfSync.Store(true)
		p.deaf.Store(true)
		p.store.Inject(fake.Get, func(op *fake.Op) error {
			defer time.Sleep(joinWithin / 2)
			return op.Apply()
		})
		var callers sync.WaitGroup
		callers.Go(func() { p.current(1) })
		time.Sleep(time.Millisecond)
		p.store.Inject(fake.Get, nil)
		p.request(0, "tag:red")

		p.store.Inject(fake.Get, fake.Delay(time.Millisecond))
		reads := p.store.Calls(fake.Get)
		for range 10 {
			callers.Go(func() {
				if p.alive(1, before, "tag:red") {
					t.Error("purged object is alive")
				}
			})
		}
		callers.Wait()
		if got := p.store.Calls(fake.Get) - reads; got != 1 {
			t.Errorf("further store reads = %d, want 1", got)
		}
	})
}

func TestRegisterCoalescesReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 1)
		release := make(chan struct{})
		hold := func(op *fake.Op) error { <-release; return op.Apply() }
		p.store.Inject(fake.Get, hold)
		var readers sync.WaitGroup
		for range 200 {
			readers.Go(func() { p.current(0) })
		}
		synctest.Wait()
		close(release)
		readers.Wait()
		if n := p.store.Calls(fake.Get); n != 1 {
			t.Errorf("store reads = %d, want 1", n)
		}
	})
}

// After the store is restored from an old backup, epochs must not be reused and purged objects must stay invalid.
func TestRegisterPurgesAllAfterStoreRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPeers(t, 2)
		p.request(0, "tag:red")
		yesterday, err := p.store.Get(t.Context(), proto.PurgesKey(shop))
		if err != nil {
			t.Fatal(err)
		}
		before := p.current(1)
		last := p.request(0, "tag:green").Epoch
		_, err = p.store.Put(t.Context(), proto.PurgesKey(shop), yesterday.Value,
			store.PutOptions{CAS: store.Any, TTL: store.Forever})
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(2 * time.Minute) // exceeds Options.MaxAge, forcing a store read
		p.current(0)
		time.Sleep(time.Second) // the node purges everything, after one CAS conflict
		p.wants(false, before, "tag:green")
		p.wants(false, before, "tag:blue")
		fresh := p.add(2)
		p.current(2)
		if fresh.Alive(shop, before, "tag:green") || p.current(2) <= last {
			t.Errorf("a new node gets epoch %d, but %d was used before", p.current(2), last)
		}
	})
}

func TestUseDoesNotAllocate(t *testing.T) {
	p := newPeers(t, 1)
	p.request(0, "tag:red")
	p.current(0)
	scopes := []string{"url:/a", "tag:red"}
	if allocs := testing.AllocsPerRun(100, func() {
		epoch, err := p.registers[0].Current(t.Context(), shop)
		if err != nil || !p.registers[0].Alive(shop, epoch, scopes...) {
			t.Error("object is not alive at the current epoch")
		}
	}); allocs > 0 {
		t.Errorf("allocations = %v, want 0", allocs)
	}
}

func BenchmarkUse(b *testing.B) {
	engine := record.New(record.Options{Store: memory.New(memory.Options{}), Publisher: line{&peers{}, 0}})
	defer engine.Close()
	r := New(engine, Options{})
	defer r.Close()
	scopes := []string{"url:/a", "tag:red", "tag:green"}
	for b.Loop() {
		epoch, err := r.Current(b.Context(), shop)
		if err != nil || !r.Alive(shop, epoch, scopes...) {
			b.Fatal("object is not alive at the current epoch")
		}
	}
}

func TestRemoveTenantReleasesState(t *testing.T) {
	p := newPeers(t, 1)
	p.request(0, "tag:red")
	p.registers[0].RemoveTenant(shop)
	if n := len(p.registers[0].tenants); n != 0 {
		t.Errorf("tenants after RemoveTenant = %d, want 0", n)
	}
}

func TestHoldsEndsInTime(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*peers)
		after  time.Duration
	}{
		"purge":       {func(p *peers) { p.request(1, "tag:red") }, 0},
		"barrier":     {func(p *peers) { p.registers[0].RaiseBarrier() }, 0},
		"out of sync": {func(p *peers) { p.outOfSync.Store(true) }, lookAhead},
		"MaxAge":      {func(*peers) {}, time.Second + 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPeers(t, 2, func(o *options) { o.MaxAge = time.Second })
				view, err := p.registers[0].View(t.Context(), shop)
				holds := func() bool { return p.registers[0].Holds(view, clock.At(time.Now())) }
				if err != nil || !holds() {
					t.Fatalf("View() = %v, want a view that holds", err)
				}
				c.change(p)
				for end := time.Now().Add(c.after); time.Now().Before(end); {
					holds() // renews the lease
					time.Sleep(min(time.Until(end), 300*time.Microsecond))
				}
				if holds() {
					t.Errorf("Holds() after %v = true, want false", c.after)
				}
			})
		})
	}
}
