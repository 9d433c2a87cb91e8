package cluster

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/proto"
)

func TestLostBatchRaisesBarrier(t *testing.T) {
	for name, next := range map[string]func(t *testing.T, a, b *testNode){
		"heartbeat": func(*testing.T, *testNode, *testNode) {},
		"batch":     func(_ *testing.T, a, _ *testNode) { a.Publish(urgent(1)) },
		"leave":     func(t *testing.T, a, _ *testNode) { _ = a.Leave(t.Context()) },
		"confirm": func(t *testing.T, a, b *testNode) {
			if got := a.Confirm(t.Context()); len(got) > 0 || b.barrierCount(BarrierGap) == 0 {
				t.Errorf("Confirm() = %v with barriers %v, want none, after a gap", got, b.allBarriers())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(t *testing.T, a, b *testNode) {
				time.Sleep(time.Second)
				a.faults.drop("s/lost")
				a.say("lost")
				synctest.Wait()
				next(t, a, b)
				time.Sleep(2 * heartbeatAfter[0])
				if b.received("a", "lost") || b.barrierCount(BarrierGap) != 1 {
					t.Errorf("received: %t, barriers: %v; want one gap", b.received("a", "lost"), b.allBarriers())
				}
			})
		})
	}
}

func TestQueueOverflowRaisesPeerBarrier(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)

		items := make([]proto.Notification, maxQueued)
		for i := range items {
			items[i] = invalidate("x")
		}
		a.Publish(append(items, invalidate("one too many"))...)

		testkit.WaitFor(t, maxWait, "b raises the barrier", func() bool { return b.barrierCount(BarrierGap) > 0 })
		if drops := a.Stats().SendDrops; drops != 1 {
			t.Errorf("%d items were dropped, want 1", drops)
		}
	})
}

// quietReceiver returns a receiver with no goroutine, for tests to drive directly.
func quietReceiver(handler Handler) *receiver {
	c := newCluster(Options{
		Name: self.Node, Incarnation: self.Incarnation, Logger: zap.NewNop(),
		Now: func() time.Time { return start },
	}, testKeyring())
	c.attach(Services{Handler: handler, Mux: new(Mux)})
	return c.receiver
}

func TestInboxOverflowRaisesBarrier(t *testing.T) {
	rec := &recorder{applied: map[string]int{}}
	r := quietReceiver(rec)
	heartbeat := proto.EncodeMessage(proto.Heartbeat{Sender: alice, Last: 1})
	for range maxInbox + 1 {
		r.enqueueMessage(heartbeat)
	}

	stop, done := make(chan struct{}), make(chan struct{})
	go func() { r.run(stop); close(done) }()
	testkit.WaitFor(t, maxWait, "the barrier is raised", func() bool { return rec.barrierCount(BarrierDropped) == 1 })
	close(stop)
	<-done
	if got := r.stats.ReceiveDrops; got != 1 {
		t.Errorf("%d arrivals were dropped, want 1", got)
	}
}

func batchOf(from proto.Sender, seq uint64, id string) []byte {
	message, _ := proto.PackBatch(from, seq, [][]byte{proto.EncodeNotification(invalidate(id))}, false, maxBatchBytes)
	return message
}

// Notifications are applied on arrival in any order, even if the batch number is a duplicate.
func TestReceiverAppliesOnArrival(t *testing.T) {
	rec := &recorder{applied: map[string]int{}}
	r := quietReceiver(rec)
	for _, n := range []uint64{7, 9, 8, 9, 3} {
		r.receive(batchOf(alice, n, fmt.Sprint(n)), start)
	}
	r.receive(batchOf(alice, 9, "the true ninth"), start)
	for _, id := range []string{"7", "9", "8", "3", "the true ninth"} {
		if rec.applied["alice "+id] == 0 {
			t.Errorf("item %s was not applied", id)
		}
	}
	if got, want := rec.allBarriers(), []string{BarrierFirstContact, BarrierGap}; !slices.Equal(got, want) {
		t.Errorf("barriers = %v, want %v", got, want)
	}
}

func TestReceiverCountsUndecodableMessages(t *testing.T) {
	r := quietReceiver(&recorder{applied: map[string]int{}})
	r.receive([]byte{proto.WireVersion, 0x92, 0x63, 0xc0}, start) // type 99
	r.receive([]byte{proto.WireVersion + 1}, start)
	r.receive([]byte("gossip"), start)
	r.receive(nil, start)
	if unknown, broken := r.stats.Unknown, r.stats.DecodeErrors; unknown != 1 || broken != 3 {
		t.Errorf("%d unknown and %d unreadable, want 1 and 3", unknown, broken)
	}
}

func TestReceiverHandlesAllMessageTypes(t *testing.T) {
	for _, message := range proto.Messages() {
		r := quietReceiver(discard{})
		r.receive(proto.EncodeMessage(message), start)
		if r.stats.Unknown != 0 {
			t.Errorf("receiver.receive has no case for %T", message)
		}
	}
}

func FuzzReceive(f *testing.F) {
	f.Add(batchOf(alice, 1, "1"))
	f.Add(proto.EncodeMessage(proto.Heartbeat{Sender: alice, Last: 1 << 63}))
	f.Add(proto.EncodeMessage(proto.Leave{Sender: self, Last: 3}))
	f.Add(proto.EncodeMessage(proto.State{Sender: alice}))
	f.Add(proto.EncodeMessage(proto.Heartbeat{
		Sender: alice, Last: 7, To: self.Incarnation, Sent: 5, Poll: true,
	}))
	f.Add(proto.EncodeMessage(proto.Probe{Sender: alice}))
	f.Add(proto.EncodeMessage(proto.Relay{Target: alice, HopLimit: 1, Items: []proto.Notification{invalidate("1")}}))
	f.Add(proto.EncodeMessage(proto.Request{From: alice, ID: 1, Method: "none"}))
	f.Add([]byte{proto.WireVersion, 0x92, 0x63, 0xc0})
	f.Fuzz(func(t *testing.T, p []byte) {
		r := quietReceiver(discard{})
		r.members.put(&peer{sender: alice, node: &memberlist.Node{}})
		r.handle(arrival{at: start, message: batchOf(alice, 5, "5")})
		r.handle(arrival{at: start, message: p})
		r.handle(arrival{at: start.Add(time.Second), message: p})
		r.handle(arrival{at: start.Add(2 * time.Second), gone: &alice})
		r.senders.applied(alice)
	})
}

// Impossible numbers in a faulty member's heartbeats must not acknowledge unsent batches, and valid heartbeats must
// work again afterwards.
func TestReceiverRecoversFromBogusHeartbeats(t *testing.T) {
	r := quietReceiver(discard{})
	r.members.put(&peer{sender: alice, node: &memberlist.Node{}})
	send := func(at time.Time, m proto.Heartbeat) {
		m.Sender, m.To = alice, self.Incarnation
		r.handle(arrival{at: at, message: proto.EncodeMessage(m)})
	}
	for _, wild := range []proto.Heartbeat{
		{
			Last: math.MaxUint64, Applied: math.MaxUint64, Sent: math.MaxUint64, Echo: math.MaxUint64,
			Held: time.Duration(math.MaxInt64),
		},
		{Last: 1, Applied: 1 << 40, Sent: 7}, {Last: 1 << 56, Sent: math.MaxUint64}, {Sent: math.MaxUint64 - 1},
	} {
		send(start, wild)
	}
	link := r.health.known[alice]
	if link.acked != 0 {
		t.Errorf("acked = %d, want 0", link.acked)
	}
	send(start.Add(2*time.Second), proto.Heartbeat{Last: 3, Sent: 8})
	if link.lastSent != 8 {
		t.Errorf("lastSent = %d, want 8", link.lastSent)
	}
	send(start.Add(3*time.Second), proto.Heartbeat{Last: 3, Sent: 9})
	if last := r.senders.applied(alice); last != 3 {
		t.Errorf("applied() = %d, want 3", last)
	}
}

type discard struct{}

func (discard) Apply(proto.Sender, proto.Notification) {}
func (discard) RaiseBarrier(string)                    {}

func TestConfirmReportsSilentPeers(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		c := network.start(t, "c", seeds(a))
		introduced(t, a, b, c)

		if unconfirmed := a.Confirm(t.Context(), invalidate("1")); len(unconfirmed) != 0 {
			t.Fatalf("Confirm() = %v, want none", unconfirmed)
		}
		if !b.received("a", "1") || !c.received("a", "1") {
			t.Error("confirmed by a peer that has not applied it")
		}

		release := c.faults.hold() // blocks everything that c sends
		unconfirmed := a.Confirm(t.Context(), invalidate("2"))
		release()
		if !slices.Equal(unconfirmed, []string{"c"}) {
			t.Errorf("Confirm() = %v, want c", unconfirmed)
		}
	})
}

func TestPushPullCarriesRecentNotifications(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", func(o *setup) {
		o.Recent = func() []proto.Notification { return []proto.Notification{invalidate("long ago")} }
	})
	b := startNode(t, "b", seeds(a))
	testkit.WaitFor(t, maxWait, "b receives it", func() bool { return b.received("a", "long ago") })
}
