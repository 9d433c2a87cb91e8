package liveness

import (
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// startNamed starts a monitor for a node named n. taken receives the incarnation that takes over the name.
func startNamed(t *testing.T, backing store.Store, incarnation uint64) (m *Monitor, taken chan uint64) {
	t.Helper()
	taken = make(chan uint64, 1)
	opts := options(backing, "n", incarnation)
	opts.Taken = func(by proto.NodeRecord) { taken <- by.Incarnation }
	m = Start(opts)
	t.Cleanup(m.Close)
	<-m.Ready()
	return m, taken
}

func TestMonitorDuplicateNameYields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		_, firstGone := startNamed(t, backing, 1)
		wait(renewInterval / 2)
		second, secondGone := startNamed(t, backing, 2)
		wait(2*renewInterval + checkInterval)
		if len(firstGone) != 0 || len(secondGone) != 1 || <-secondGone != 1 {
			t.Fatalf("Taken calls = %d and %d, want 0 and 1", len(firstGone), len(secondGone))
		}
		if err := second.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		if Ended(backing, proto.Sender{Node: "n", Incarnation: 1}) {
			t.Error("Ended(first) after the second left = true, want false")
		}
	})
}

func TestMonitorReplacesCrashedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		first, _ := startNamed(t, backing, 1)
		first.Close()
		_, gone := startNamed(t, backing, 2)
		if !Ended(backing, proto.Sender{Node: "n", Incarnation: 1}) {
			t.Error("Ended(crashed node) = false, want true")
		}
		wait(2 * recordTTL)
		if len(gone) != 0 {
			t.Errorf("Taken calls = %d, want 0", len(gone))
		}
	})
}

func TestMonitorLosesNameAfterExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		away := fake.NewStore(backing)
		_, firstGone := startNamed(t, away, 1)
		away.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		wait(recordTTL)
		_, secondGone := startNamed(t, backing, 2)
		wait(renewInterval)
		away.Inject(fake.Get|fake.Put, nil)
		wait(2 * renewInterval)
		if len(firstGone) != 1 || len(secondGone) != 0 {
			t.Errorf("Taken calls = %d and %d, want 1 and 0", len(firstGone), len(secondGone))
		}
	})
}

func TestMonitorReportsUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		unreachable := make(chan []Node, 100)
		opts := options(backing, "a", 9)
		opts.Address, opts.Unreachable = "10.0.0.9:7946", func(nodes []Node) { unreachable <- nodes }
		m := Start(opts)
		t.Cleanup(m.Close)
		other, _ := startNamed(t, backing, 1)
		last := func() (nodes []Node) {
			wait(checkInterval)
			for len(unreachable) > 0 {
				nodes = <-unreachable
			}
			return nodes
		}
		if got := last(); len(got) != 1 || got[0] != (Node{Name: "n", Address: "10.0.0.1:7946"}) {
			t.Errorf("Unreachable got %+v, want n with its address", got)
		}
		wait(minRenewals * renewInterval)
		if got := last(); len(got) != 1 || !got[0].Renews {
			t.Errorf("Unreachable got %+v, want one node with Renews set", got)
		}
		other.Close()
		wait(recordTTL)
		if got := last(); len(got) != 0 {
			t.Errorf("Unreachable got %+v, want none after the record expired", got)
		}
	})
}

// A standby may have any recent revision of the crashed node's record.
func TestMonitorKeepsNameAfterRollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		first, _ := startNamed(t, backing, 1)
		first.Close()
		old, err := backing.Get(t.Context(), nodeKey("n"))
		if err != nil {
			t.Fatal(err)
		}
		_, gone := startNamed(t, backing, 2)
		if _, err := backing.Put(t.Context(), nodeKey("n"), old.Value, store.PutOptions{TTL: recordTTL}); err != nil {
			t.Fatal(err)
		}
		wait(renewInterval)
		if Ended(backing, proto.Sender{Node: "n", Incarnation: 2}) {
			t.Error("Ended(restarted node) after its renewal = true, want false")
		}
		wait(2 * recordTTL)
		if len(gone) != 0 {
			t.Errorf("Taken calls = %d, want 0", len(gone))
		}
	})
}
