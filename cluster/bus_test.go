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

func TestLostBatchIsRepaired(t *testing.T) {
	for _, tt := range []struct {
		name string
		next string // published after the lost batch; if empty, only a heartbeat reveals the loss
	}{
		{"followed by another batch", "next"},
		{"the last one", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, network *testNetwork) {
				rarely := func(o *Options) { o.syncInterval = time.Hour }
				a := network.start(t, "a", rarely)
				b := network.start(t, "b", func(o *Options) { rarely(o); seeds(a)(o) })
				introduced(t, a, b)

				a.faults.drop("s/lost")
				a.say("lost")
				testkit.WaitFor(t, maxWait, "the batch is sent", func() bool { return a.Stats().BatchesSent == 1 })
				if tt.next != "" {
					a.say(tt.next)
				}
				testkit.WaitFor(t, maxWait, "b receives the lost batch", func() bool { return b.received("a", "lost") })
				if stats := b.Stats(); stats.Repairs != 1 || b.barrierCount(BarrierGap) != 0 {
					t.Errorf("%d repairs and barriers %v, want one repair and no barrier",
						stats.Repairs, b.allBarriers())
				}
			})
		})
	}
}

func TestLeaveRepairsLastBatchOrRaisesBarrier(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", func(o *Options) { o.syncInterval = time.Hour })
		b := network.start(t, "b", func(o *Options) { seeds(a)(o); o.syncInterval = time.Hour })
		introduced(t, a, b)

		a.faults.drop("s/lost")
		a.say("lost")
		if err := a.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		testkit.WaitFor(t, maxWait, "b has it again or raises the barrier", func() bool {
			return b.received("a", "lost") || b.barrierCount(BarrierGap) == 1
		})
		if a.faults.dropped.Load() == 0 {
			t.Error("dropped 0 packets, want at least 1")
		}
	})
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
		release := a.faults.hold()
		a.say("held up")
		time.Sleep(linger) // the broadcaster dequeues the item and blocks
		synctest.Wait()
		a.Publish(items...)
		a.say("one too many")
		release()

		testkit.WaitFor(t, maxWait, "b raises the barrier", func() bool { return b.barrierCount(BarrierGap) > 0 })
		if drops := a.Stats().SendDrops; drops != 1 {
			t.Errorf("%d items were dropped, want 1", drops)
		}
	})
}

// quietReceiver returns a receiver with no goroutine, for tests to drive directly.
func quietReceiver(handler Handler) *receiver {
	r := newCluster(Options{
		Name: self.Node, Incarnation: self.Incarnation, Handler: handler, Mux: new(Mux), Logger: zap.NewNop(),
		Now: func() time.Time { return start },
	}).receiver
	r.broadcaster.seal = func(message []byte) ([]byte, error) { return message, nil }
	r.broadcaster.transmit = func([]byte, string) (time.Time, error) { return start, nil }
	return r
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
	message, _ := proto.PackBatch(from, seq, [][]byte{proto.EncodeNotification(invalidate(id))}, false,
		proto.MaxMessageBytes)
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
	if got := r.stats.Duplicates; got != 2 {
		t.Errorf("%d duplicates were counted, want 2", got)
	}
}

func TestReceiverToleratesLateBatch(t *testing.T) {
	// Once the missing batch has arrived in time, repairGaps must neither request it nor raise the barrier.
	tests := []struct {
		name      string
		filled    time.Duration // delay of the missing batch
		requested uint64
		barriers  int
	}{
		{"in time", grace - 1, 0, 0},
		{"late", grace, 1, 0},
		{"too late", repairWithin, 1, 1},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			rec := &recorder{applied: map[string]int{}}
			r := quietReceiver(rec)
			r.streams.tasks.Close()
			r.members.put(&peer{sender: alice, node: &memberlist.Node{}})
			r.handle(arrival{at: start, message: batchOf(alice, 1, "1")})
			r.handle(arrival{at: start, message: batchOf(alice, 3, "3")})
			r.repairGaps(start.Add(tt.filled))
			r.handle(arrival{at: start.Add(tt.filled), message: batchOf(alice, 2, "2")})
			r.repairGaps(start.Add(repairWithin))
			r.repairGaps(start.Add(time.Hour))
			if got := r.stats.RepairRequests; got != tt.requested && tt.barriers == 0 {
				t.Errorf("got %d repair requests, want %d", got, tt.requested)
			}
			if got := rec.barrierCount(BarrierGap); got != tt.barriers {
				t.Errorf("%d barriers for the gap, want %d", got, tt.barriers)
			}
			if rec.applied["alice 2"] != 1 {
				t.Error("the late batch was not applied exactly once")
			}
		})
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
	f.Add(proto.EncodeMessage(proto.State{Point: proto.Point{Sender: alice, Last: 1}}))
	f.Add(proto.EncodeMessage(proto.Heartbeat{
		Sender: alice, Last: 7, To: self.Incarnation, Sent: 5, Reply: proto.ReplyStream,
	}))
	f.Add(proto.EncodeMessage(proto.RepairRequest{
		From: alice, To: self.Incarnation, Missing: []proto.Range{{First: 0, Last: 1 << 63}},
	}))
	f.Add(proto.EncodeMessage(proto.RepairReply{
		Sender: alice, Batches: [][]byte{batchOf(alice, 6, "6")}, Gone: []proto.Range{{First: 7, Last: 7}},
	}))
	f.Add(proto.EncodeMessage(proto.Request{From: alice, ID: 1, Method: "none"}))
	f.Add(proto.EncodeMessage(proto.Request{From: alice, ID: 1, Method: "none", Reply: proto.ReplyDatagram}))
	f.Add([]byte{proto.WireVersion, 0x92, 0x63, 0xc0})
	f.Fuzz(func(t *testing.T, p []byte) {
		r := quietReceiver(discard{})
		r.streams.tasks.Close()
		r.members.put(&peer{sender: alice, node: &memberlist.Node{}})
		r.handle(arrival{at: start, message: batchOf(alice, 5, "5")})
		r.handle(arrival{at: start, message: p})
		r.handle(arrival{at: start.Add(time.Second), message: p})
		r.handle(arrival{at: start.Add(2 * time.Second), gone: &alice})
		r.senders.contiguous(alice)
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
		{Last: 1, Applied: 1 << 40, Sent: 7}, {Last: maxNumber, Sent: math.MaxUint64}, {Sent: math.MaxUint64 - 1},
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
	// Batches 1 to 3 are now overdue, which raises the barrier.
	send(start.Add(3*time.Second), proto.Heartbeat{Last: 3, Sent: 9})
	if last := r.senders.contiguous(alice); last != 3 {
		t.Errorf("contiguous() = %d, want 3", last)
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

func TestConfirmRepairsLostBatch(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", func(o *Options) { o.syncInterval = time.Hour })
		b := network.start(t, "b", func(o *Options) { seeds(a)(o); o.syncInterval = time.Hour })
		introduced(t, a, b)

		a.faults.drop("s/lost")
		unconfirmed := a.Confirm(t.Context(), invalidate("lost"))
		if len(unconfirmed) != 0 || !b.received("a", "lost") {
			t.Errorf("Confirm() = %v, received by b: %v; want none, true", unconfirmed, b.received("a", "lost"))
		}
		if a.faults.dropped.Load() == 0 {
			t.Error("dropped 0 packets, want at least 1")
		}
	})
}

func TestPushPullCarriesRecentNotifications(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", func(o *Options) {
		o.Recent = func() []proto.Notification { return []proto.Notification{invalidate("long ago")} }
	})
	b := startNode(t, "b", seeds(a))
	testkit.WaitFor(t, maxWait, "b receives it", func() bool { return b.received("a", "long ago") })
}
