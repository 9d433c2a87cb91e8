package cluster

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/testkit"
	"klatch/proto"
)

// withPair runs a test on two simulated nodes that are in sync.
func withPair(t *testing.T, test func(t *testing.T, a, b *testNode)) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)
		testkit.WaitFor(t, maxWait, "both are in sync", func() bool {
			return a.InSync(time.Now()) && b.InSync(time.Now())
		})
		test(t, a, b)
	})
}

// flushFor publishes and flushes at an interval, and returns the number of writes and of batches.
func (n *testNode) flushFor(duration, interval time.Duration) (writes, batches int) {
	before := n.Stats().BatchesSent
	for ; writes < int(duration/interval); writes++ {
		time.Sleep(interval)
		n.say("x")
		n.Flush()
	}
	return writes, int(n.Stats().BatchesSent - before)
}

func TestFlushReturnsOnceTheBatchHasLeft(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ *testNode) {
		began := time.Now()
		for want := uint64(1); want < maxBurst; want++ {
			a.say("x")
			a.Flush()
			if got := a.Stats().ItemsSent; got != want {
				t.Fatalf("%d items have left after Flush, want %d", got, want)
			}
		}
		if waited := time.Since(began); waited != 0 {
			t.Errorf("Flush waited %v, want no wait for a timer or a peer", waited)
		}
	})
}

func TestFlushCallsShareABatch(t *testing.T) {
	s := quietReceiver(discard{}).broadcaster
	s.members.put(&peer{sender: alice, node: &memberlist.Node{}})
	for i := range 10 {
		s.publish([]proto.Notification{invalidate(fmt.Sprint(i))}, nil)
		if s.flush() == nil {
			t.Fatalf("flush %d was refused", i)
		}
	}
	s.round()
	if got := s.stats.BatchesSent; got != 1 {
		t.Errorf("got %d batches, want 1", got)
	}
}

func TestFlushIsExpeditedOnlyWhileAPeerAsks(t *testing.T) {
	withPair(t, func(t *testing.T, a, b *testNode) {
		const duration = 200 * time.Millisecond
		expectLimited := func(when string) {
			if _, got := a.flushFor(duration, time.Millisecond); got > maxBurst+int(duration/linger)+1 {
				t.Errorf("%s: got %d batches in %v, want a burst and then one in %v", when, got, duration, linger)
			}
		}
		expectLimited("before the request")

		b.Expedite(a.self)
		time.Sleep(expediteFor - time.Second)
		if writes, batches := a.flushFor(duration, time.Millisecond); batches != writes {
			t.Errorf("expedited: got %d batches for %d writes, want one each", batches, writes)
		}
		writes, batches := a.flushFor(duration/10, frameEvery/5)
		if batches < writes/5 || batches > writes/5+maxBurst+1 {
			t.Errorf("overloaded: got %d batches for %d writes, want a burst and then one for five", batches, writes)
		}
		time.Sleep(frameEvery)
		synctest.Wait()
		if got, want := a.Stats().ItemsSent, 2*int(duration/time.Millisecond)+writes; int(got) != want {
			t.Errorf("overloaded: %d items have left %v after the last, want %d", got, frameEvery, want)
		}

		time.Sleep(time.Second + MaxLag)
		expectLimited("after the request has lapsed")
	})
}

func TestFlushLimitBoundsFramesAtAnyClusterSize(t *testing.T) {
	for peers := 1; peers <= 100; peers++ {
		limit, batches := flushLimit{expeditedUntil: start.Add(time.Hour)}, 0
		for elapsed := time.Duration(0); elapsed < time.Second; elapsed += 100 * time.Microsecond {
			if now := start.Add(elapsed); limit.allows(now, peers) {
				limit.spend(now, peers)
				batches++
			}
		}
		if want := max(4000/peers, 50); batches < want || batches > want+maxBurst {
			t.Errorf("%d peers: got %d batches in a second, want %d and a burst", peers, batches, want)
		}
	}
}

func TestFlushGivesUpOnABlockedSocket(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ *testNode) {
		defer a.faults.hold()()
		began := time.Now()
		for range 10 {
			a.say("x")
			a.Flush()
		}
		if waited := time.Since(began); waited != writeWithin {
			t.Errorf("ten calls waited %v, want one wait of %v", waited, writeWithin)
		}
	})
}

func TestConfirmCoversItemsThatHaveLeft(t *testing.T) {
	withPair(t, func(t *testing.T, a, b *testNode) {
		a.say("earlier")
		a.Flush()
		began := time.Now()
		if unconfirmed := a.Confirm(t.Context()); len(unconfirmed) != 0 || !b.received("a", "earlier") {
			t.Errorf("Confirm() = %v, received by b: %v; want none, true", unconfirmed, b.received("a", "earlier"))
		}
		if waited := time.Since(began); waited > 2*time.Millisecond {
			t.Errorf("Confirm waited %v, want at most a round trip", waited)
		}
	})
}

func TestConfirmCanceledBeforeItsBatchHasLeft(t *testing.T) {
	withPair(t, func(t *testing.T, a, _ *testNode) {
		release := a.faults.hold()
		a.say("held up")
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got := a.Confirm(ctx, invalidate("x")); !slices.Equal(got, []string{UnknownNodes}) {
			t.Errorf("Confirm() = %v, want %s", got, UnknownNodes)
		}
		release()
		time.Sleep(writeWithin)
		synctest.Wait()
		if a.health.hasWaiters() {
			t.Error("the abandoned waiter is still registered")
		}
	})
}
