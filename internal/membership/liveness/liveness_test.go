package liveness

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// observer runs a Monitor for one simulated node. The field alive has the nodes that the last check reported as alive.
type observer struct {
	*Monitor
	mu    sync.Mutex // guards all below
	hears map[string]uint64
	alive []proto.Sender
	looks int
}

func (o *observer) heard(name string) (uint64, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	incarnation, ok := o.hears[name]
	return incarnation, ok
}

func (o *observer) report(_ time.Time, alive []proto.Sender) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.alive, o.looks = alive, o.looks+1
}

func (o *observer) sees(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.ContainsFunc(o.alive, func(origin proto.Sender) bool { return origin.Node == name })
}

func start(t *testing.T, backing store.Store, name string, incarnation uint64) *observer {
	t.Helper()
	o := &observer{hears: map[string]uint64{}}
	p, err := Start(Options{
		Store: backing, Tenant: "default", Self: proto.Sender{Node: name, Incarnation: incarnation}, Address: "10.0.0.1:7946",
		Incarnation: o.heard, Report: o.report,
	})
	if err != nil {
		t.Fatal(err)
	}
	o.Monitor = p
	t.Cleanup(p.Close)
	<-p.Ready()
	return o
}

// wait lets virtual time pass. Then it waits until all checks that were due have ended.
func wait(d time.Duration) {
	time.Sleep(d + time.Millisecond)
	synctest.Wait()
}

func TestNodesThatNeverMetSeeEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		wait(checkEvery)
		if !a.sees("b") || !b.sees("a") || !a.sees("a") {
			t.Errorf("a sees %v, b sees %v", a.alive, b.alive)
		}
		wait(10 * lapseAfter)
		if !a.sees("b") || !b.sees("a") {
			t.Error("a record that is renewed has lapsed")
		}
	})
}

func TestRecordOfADeadNodeLapses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		b.Close()
		wait(lapseAfter - renewEvery)
		if !a.sees("b") {
			t.Error("b counts as gone before its record has lapsed")
		}
		wait(renewEvery + checkEvery)
		if a.sees("b") {
			t.Error("b counts as alive after its record has lapsed")
		}
		wait(forgetAfter + checkEvery)
		if index, err := a.readIndex(); err != nil || !slices.Equal(index.Names, []string{"a"}) {
			t.Errorf("listed are %v (%v), want a alone", index.Names, err)
		}
	})
}

func TestRecordThatIsNotRenewedLapsesAlsoIfTheStoreKeepsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		backing.Inject(fake.Put, func(op *fake.Op) error { // records never expire
			op.Options.TTL = store.Forever
			return op.Apply()
		})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		b.Close()
		wait(lapseAfter + 2*checkEvery)
		if a.sees("b") {
			t.Error("b counts as alive")
		}
	})
}

func TestNodeThatLeavesIsGoneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		if err := b.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		wait(2 * renewEvery) // after Leave, no renewal may write the record again
		if a.sees("b") {
			t.Error("b counts as alive")
		}
		if index, _ := a.readIndex(); !slices.Equal(index.Names, []string{"a"}) {
			t.Errorf("listed are %v, want a alone", index.Names)
		}
	})
}

func TestRecordsOfHeardNodesAreNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		a := start(t, backing, "a", 1)
		a.hears["b"], a.hears["c"] = 2, 3
		b := start(t, backing, "b", 2)
		c := start(t, backing, "c", 3)
		wait(checkEvery)
		b.Close()
		c.Close()
		before := backing.Calls(fake.Get)
		wait(9 * checkEvery)
		if reads := backing.Calls(fake.Get) - before; reads != 9 {
			t.Errorf("%d reads in 9 checks, want one each", reads)
		}
		if !a.sees("b") || !a.sees("c") {
			t.Error("nodes that are heard do not count as alive")
		}
	})
}

func TestNoNodeIsReportedGoneWhileTheStoreIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		wait(checkEvery)
		backing.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		looks := a.looks
		b.Close()
		wait(2 * lapseAfter)
		if a.looks != looks || !a.sees("b") {
			t.Errorf("%d reports without a store", a.looks-looks)
		}
		if err := a.Leave(t.Context()); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("leaving without a store: %v", err)
		}
		backing.Inject(fake.Get|fake.Put, nil)
		wait(2 * checkEvery)
		if a.sees("b") {
			t.Error("b counts as alive, but the store is back and its record has lapsed")
		}
	})
}

func TestANodeWithAnUnreadableRecordCountsAsAliveWhileItRenewsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		damage := func() {
			if _, err := backing.Put(t.Context(), proto.NodeKey("default", "odd"), []byte("garbage"), store.PutOptions{TTL: store.Forever}); err != nil {
				t.Fatal(err)
			}
		}
		damage()
		index := proto.NodeIndex{Names: []string{"odd"}}
		if _, err := backing.Put(t.Context(), proto.NodeIndexKey("default"), index.Encode(), store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
		a := start(t, backing, "a", 1)
		b := start(t, backing, "b", 2)
		for range 5 {
			wait(renewEvery)
			damage() // writes the record again, as a live node with the name "odd" would do
			if !a.sees("odd") || !a.sees("b") {
				t.Fatalf("a sees %v", a.alive)
			}
		}
		b.Close()
		wait(lapseAfter + 2*checkEvery)
		if a.sees("odd") || a.sees("b") {
			t.Errorf("a sees %v, whose records are not renewed", a.alive)
		}
	})
}

func TestManyNodesListThemselvesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		var started sync.WaitGroup
		for i := range 30 {
			started.Go(func() { start(t, backing, fmt.Sprintf("n%d", i), uint64(i+1)) })
		}
		started.Wait()
		first := start(t, backing, "first", 100)
		wait(checkEvery)
		if len(first.alive) != 31 {
			t.Errorf("%d nodes are seen, want 31", len(first.alive))
		}
	})
}

// If all nodes restart while the disk is full, load balancers must still find nodes that answer reads.
func TestAMonitorIsReadyAlthoughTheStoreRefusesWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		start(t, backing, "a", 1)
		full := fake.NewStore(backing)
		full.Inject(fake.Put, fake.Fail(&store.RefusedError{Reason: "the disk is full", Cause: errors.New("test")}))
		b := start(t, full, "b", 2) // waits until b is ready
		if !b.sees("a") {
			t.Errorf("b sees %v", b.alive)
		}
	})
}

func TestMissedDoesNotTrustAnIncompleteIndex(t *testing.T) {
	alive := []proto.Sender{{Node: "n1", Incarnation: 1}, {Node: "n2", Incarnation: 2}}
	// The previous check saw 10 registrations, and all that the index lists are alive.
	for registrations, want := range map[uint64]bool{9: true, 10: false, 12: false, 13: true} {
		p := &Monitor{checked: true, registrations: 10}
		if got := p.missed(proto.NodeIndex{Registrations: registrations, Recent: alive}, alive); got != want {
			t.Errorf("missed() with %d registrations = %v, want %v", registrations, got, want)
		}
	}
}
