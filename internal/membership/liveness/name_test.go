package liveness

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// startNamed starts a monitor of a node with the name n. taken gets the boot that has the name instead.
func startNamed(t *testing.T, backing store.Store, incarnation uint64) (m *Monitor, taken chan uint64) {
	t.Helper()
	taken = make(chan uint64, 1)
	m, err := Start(Options{
		Store: backing, Tenant: "default", Self: proto.Sender{Node: "n", Incarnation: incarnation}, Address: "10.0.0.1:7946",
		Incarnation: func(string) (uint64, bool) { return 0, false },
		Report:      func(time.Time, []proto.Sender) {},
		Taken:       func(by proto.NodeRecord) { taken <- by.Incarnation },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	<-m.Ready()
	return m, taken
}

func TestTheSecondLiveNodeOfANameGivesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		_, firstGone := startNamed(t, backing, 1)
		wait(renewEvery / 2)
		second, secondGone := startNamed(t, backing, 2)
		wait(2*renewEvery + checkEvery)
		if len(firstGone) != 0 || len(secondGone) != 1 || <-secondGone != 1 {
			t.Fatalf("%d times the first gives way, and %d times the second", len(firstGone), len(secondGone))
		}
		if err := second.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		if Ended(backing, "default", proto.Sender{Node: "n", Incarnation: 1}) {
			t.Error("the second has deleted the record of the first")
		}
	})
}

func TestANodeThatCrashedIsReplacedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		first, _ := startNamed(t, backing, 1)
		first.Close()
		_, gone := startNamed(t, backing, 2)
		if !Ended(backing, "default", proto.Sender{Node: "n", Incarnation: 1}) {
			t.Error("the record is still from the first")
		}
		wait(2 * lapseAfter)
		if len(gone) != 0 {
			t.Error("the second gives way to a dead node")
		}
	})
}

func TestANodeThatWasAwayTooLongHasLostItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		away := fake.NewStore(backing)
		_, firstGone := startNamed(t, away, 1)
		away.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		wait(lapseAfter)
		_, secondGone := startNamed(t, backing, 2)
		wait(renewEvery)
		away.Inject(fake.Get|fake.Put, nil)
		wait(2 * renewEvery)
		if len(firstGone) != 1 || len(secondGone) != 0 {
			t.Errorf("%d times the first gives way, and %d times the second", len(firstGone), len(secondGone))
		}
	})
}

func TestANodeThatGossipDoesNotHearIsReportedWithItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		unreachable := make(chan []Node, 100)
		m, err := Start(Options{
			Store: backing, Tenant: "default", Self: proto.Sender{Node: "a", Incarnation: 9}, Address: "10.0.0.9:7946",
			Incarnation: func(string) (uint64, bool) { return 0, false },
			Report:      func(time.Time, []proto.Sender) {},
			Unreachable: func(nodes []Node) { unreachable <- nodes },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(m.Close)
		other, _ := startNamed(t, backing, 1)
		last := func() (nodes []Node) {
			wait(checkEvery)
			for len(unreachable) > 0 {
				nodes = <-unreachable
			}
			return nodes
		}
		if got := last(); len(got) != 1 || got[0] != (Node{Name: "n", Address: "10.0.0.1:7946"}) {
			t.Errorf("unheard are %+v", got)
		}
		wait(renewalsOfTheLiving * renewEvery)
		if got := last(); len(got) != 1 || !got[0].Renews {
			t.Errorf("unheard are %+v, want one that is certainly alive", got)
		}
		other.Close()
		wait(lapseAfter)
		if got := last(); len(got) != 0 {
			t.Errorf("unheard are %+v, want none after its record has lapsed", got)
		}
	})
}
