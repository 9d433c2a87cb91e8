package liveness

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// observer runs a Monitor for one simulated node, and records the live nodes from its last check.
type observer struct {
	*Monitor
	mu        sync.Mutex // guards the fields below
	reachable map[string]uint64
	alive     []proto.Sender
	reports   int
}

func (o *observer) incarnation(name string) (uint64, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	incarnation, ok := o.reachable[name]
	return incarnation, ok
}

func (o *observer) report(_ time.Time, alive []proto.Sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.alive, o.reports = alive, o.reports+1
}

func (o *observer) sees(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(o.alive, func(origin proto.Sender) bool { return origin.Node == name })
}

// options returns the options of a node that reaches no other by gossip and ignores all callbacks.
func options(backing store.Store, name string, incarnation uint64) Options {
	return Options{
		Store: backing, Self: proto.Sender{Node: name, Incarnation: incarnation}, Address: "10.0.0.1:7946",
		Incarnation: func(string) (uint64, bool) { return 0, false },
		Report:      func(time.Time, []proto.Sender) {},
		Missed:      func() {},
		Down:        func(time.Time) {},
		Unreachable: func([]Node) {},
		Taken:       func(proto.NodeRecord) {},
		Clocks:      NewClocks(clock.NewSkew(time.Now), func() map[proto.Sender]time.Duration { return nil }),
		Logger:      zap.NewNop(),
		Now:         time.Now,
	}
}

func start(t *testing.T, backing store.Store, name string, incarnation uint64) *observer {
	t.Helper()
	o := &observer{reachable: map[string]uint64{}}
	opts := options(backing, name, incarnation)
	opts.Incarnation, opts.Report = o.incarnation, o.report
	p := Start(opts)
	o.Monitor = p
	t.Cleanup(p.Close)
	<-p.Ready()
	return o
}

// wait advances the fake clock and waits for all due checks to finish.
func wait(d time.Duration) {
	time.Sleep(d + time.Millisecond)
	synctest.Wait()
}

func TestMonitorDiscoversNodesWithoutGossip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		wait(checkInterval)
		if !a.sees("b") || !b.sees("a") || !a.sees("a") {
			t.Errorf("a sees %v and b sees %v, want both nodes", a.alive, b.alive)
		}
		wait(10 * recordTTL)
		if !a.sees("b") || !b.sees("a") {
			t.Errorf("after renewals, a sees %v and b sees %v, want both nodes", a.alive, b.alive)
		}
	})
}

func TestMonitorExpiresDeadNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		b.Close()
		wait(recordTTL - renewInterval)
		if !a.sees("b") {
			t.Error("sees(b) before its record expired = false, want true")
		}
		wait(renewInterval + checkInterval)
		if a.sees("b") {
			t.Error("sees(b) after its record expired = true, want false")
		}
		wait(pruneAfter + checkInterval)
		if index, err := a.readIndex(); err != nil || !slices.Equal(index.Names, []string{"a"}) {
			t.Errorf("readIndex() = %v, %v, want [a], nil", index.Names, err)
		}
	})
}

func TestMonitorExpiresRecordWithoutStoreTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		backing.Inject(fake.Put, func(op *fake.Op) error { // records never expire
			op.Options.TTL = store.Forever
			return op.Apply()
		})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		b.Close()
		wait(recordTTL + 2*checkInterval)
		if a.sees("b") {
			t.Error("sees(b) = true, want false")
		}
	})
}

func TestLeaveTakesEffectImmediately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		if err := b.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		wait(2 * renewInterval) // no renewal may recreate the record after Leave
		if a.sees("b") {
			t.Error("sees(b) = true, want false")
		}
		if index, _ := a.readIndex(); !slices.Equal(index.Names, []string{"a"}) {
			t.Errorf("readIndex() = %v, want [a]", index.Names)
		}
	})
}

func TestMonitorSkipsReachableNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		a := start(t, backing, "a", 1)
		a.reachable["b"], a.reachable["c"] = 2, 3
		b := start(t, backing, "b", 2)
		c := start(t, backing, "c", 3)
		wait(checkInterval)
		b.Close()
		c.Close()
		before := backing.Calls(fake.Get)
		wait(9 * checkInterval)
		if reads := backing.Calls(fake.Get) - before; reads != 9 {
			t.Errorf("%d reads in 9 checks, want one each", reads)
		}
		if !a.sees("b") || !a.sees("c") {
			t.Errorf("a sees %v, want b and c among them", a.alive)
		}
	})
}

func TestMonitorSilentDuringStoreOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		wait(checkInterval)
		backing.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		reports := a.reports
		b.Close()
		wait(2 * recordTTL)
		if a.reports != reports || !a.sees("b") {
			t.Errorf("got %d reports during the outage, want none and b still alive", a.reports-reports)
		}
		if err := a.Leave(t.Context()); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("Leave() during the outage = %v, want ErrUnavailable", err)
		}
		backing.Inject(fake.Get|fake.Put, nil)
		wait(2 * checkInterval)
		if a.sees("b") {
			t.Error("sees(b) after the outage = true, want false")
		}
	})
}

func TestMonitorAcceptsRenewedCorruptRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		corrupt := func() {
			if _, err := backing.Put(t.Context(), proto.NodeKey("default", "odd"), []byte("garbage"),
				store.PutOptions{TTL: store.Forever}); err != nil {
				t.Fatal(err)
			}
		}
		corrupt()
		index := proto.NodeIndex{Names: []string{"odd"}}
		if _, err := backing.Put(t.Context(), proto.NodeIndexKey("default"), index.Encode(),
			store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		for range 5 {
			wait(renewInterval)
			corrupt() // rewrite the record, as a live node named "odd" would
			if !a.sees("odd") || !a.sees("b") {
				t.Fatalf("a sees %v, want odd and b among them", a.alive)
			}
		}
		b.Close()
		wait(recordTTL + 2*checkInterval)
		if a.sees("odd") || a.sees("b") {
			t.Errorf("a sees %v, want neither odd nor b", a.alive)
		}
	})
}

func TestMonitorConcurrentRegistration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		var started sync.WaitGroup
		for i := range 30 {
			started.Go(func() { start(t, backing, fmt.Sprintf("n%d", i), uint64(i+1)) })
		}
		started.Wait()
		first := start(t, backing, "first", 100)
		wait(checkInterval)
		if len(first.alive) != 31 {
			t.Errorf("%d nodes are seen, want 31", len(first.alive))
		}
	})
}

// If all nodes restart while the disk is full, load balancers must still find nodes that serve reads.
func TestMonitorReadyWithReadOnlyStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		start(t, backing, "a", 1)
		full := fake.NewStore(backing)
		full.Inject(fake.Put, fake.Fail(&store.RefusedError{Reason: "the disk is full", Cause: errors.New("test")}))
		b := start(t, full, "b", 2) // blocks until b is ready
		if !b.sees("a") {
			t.Errorf("b sees %v, want a among them", b.alive)
		}
	})
}

func TestMissedDistrustsIncompleteIndex(t *testing.T) {
	alive := []proto.Sender{{Node: "n1", Incarnation: 1}, {Node: "n2", Incarnation: 2}}
	// The previous check saw 10 registrations, and every listed node is alive.
	for registrations, want := range map[uint64]bool{9: true, 10: false, 12: false, 13: true} {
		p := &Monitor{checked: true, registrations: 10}
		if got := p.missed(proto.NodeIndex{Registrations: registrations, Recent: alive}, alive); got != want {
			t.Errorf("missed() with %d registrations = %v, want %v", registrations, got, want)
		}
	}
}
