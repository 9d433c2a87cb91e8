package cluster

import (
	"bytes"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"klatch/proto"
)

// messages makes the inbox receive proto.ChannelMessages, in addition to the node's other channels.
func (i *inbox) messages(o *setup) {
	var own setup
	i.option(&own)
	o.Channels[proto.ChannelMessages] = own.Channels[testChannel]
}

func TestBroadcastReachesANewMemberAfterAwaitStreams(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		var first, second inbox
		a := network.publisher(t, new(inbox).messages)
		b, _ := network.subscriber(t, "b", a, first.messages)
		a.awaitStreams(t, 1)
		c, _ := network.subscriber(t, "c", a, second.messages)
		for began := time.Now(); c.peerStreams.find(a.self.Incarnation).peer == nil; time.Sleep(time.Millisecond) {
			if time.Since(began) > maxWait {
				t.Fatal("c has not met a")
			}
		}
		c.AwaitStreams(t.Context())
		large := string(bytes.Repeat([]byte("x"), 3*maxFrameBytes))
		if got := a.Broadcast([]byte("all")); got != 2 {
			t.Errorf("Broadcast() = %d, want 2", got)
		}
		a.SendTo(b.self, []byte("one"))
		a.Broadcast(make([]byte, MaxMessageBytes+1))
		a.Broadcast([]byte(large))
		time.Sleep(time.Second)
		first.want(t, "all", "one", large)
		second.want(t, "all", large)
	})
}

func TestBroadcastBurstLosesNothingAndSparesSend(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		var messages inbox
		a := network.publisher(t, new(inbox).messages)
		b, replicas := network.subscriber(t, "b", a, messages.messages)
		time.Sleep(2 * time.Second)
		barriers := len(b.allBarriers())
		const count = 3 * maxOutboxEntries
		a.Send(testChannel, []byte("before"), time.Time{})
		for i := range count {
			a.Broadcast([]byte(strconv.Itoa(i)))
		}
		time.Sleep(time.Second)
		replicas.want(t, "before")
		if got := len(messages.wantAscending(t)); got != count || len(b.allBarriers()) != barriers {
			t.Errorf("received %d messages and barriers %v, want %d and no new barrier", got, b.allBarriers(), count)
		}
	})
}

func TestBroadcastWaitsOnceForAStalledPeer(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		var slow inbox
		a := network.publisher(t, new(inbox).messages)
		network.subscriber(t, "b", a, slow.messages)
		time.Sleep(2 * time.Second)
		gate, began, payload := make(chan struct{}), time.Now(), make([]byte, 32<<10)
		slow.gate.Store(&gate)
		defer close(gate)
		for range 300 {
			a.Broadcast(payload)
		}
		took, stats := time.Since(began), a.Stats().Streams
		if took < maxBackpressure || took >= 2*maxBackpressure || stats.MessagesDropped == 0 || stats.Dropped > 0 {
			t.Errorf("took %v with %+v, want one wait of %v, and only messages dropped", took, stats, maxBackpressure)
		}
	})
}

func TestBroadcastReportsAnOverflowBeforeTheNextMessage(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		var slow inbox
		var reportedAfter atomic.Int64
		a := network.publisher(t, new(inbox).messages)
		network.subscriber(t, "b", a, func(o *setup) {
			slow.messages(o)
			o.MessagesLost = func() { reportedAfter.CompareAndSwap(0, int64(len(slow.deliveries()))) }
		})
		time.Sleep(2 * time.Second)
		gate := make(chan struct{})
		slow.gate.Store(&gate)
		for i := range 300 {
			a.Broadcast(append([]byte(strconv.Itoa(i)), make([]byte, 32<<10)...))
		}
		close(gate)
		time.Sleep(time.Second)
		got, n := slow.wantAscending(t), int(reportedAfter.Load())
		if n == 0 || got[n-1] != n-1 || got[n] == n {
			t.Errorf("a loss was reported after %d of the messages %v, want it at the first gap", n, got)
		}
	})
}
