package cluster

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/proto"
)

// startMembers starts the nodes n0, n1 and so on with the default intervals, and waits until they are in sync.
func (s *testNetwork) startMembers(t *testing.T, count int) (nodes []*testNode) {
	for i := range count {
		nodes = append(nodes, s.start(t, fmt.Sprint("n", i), func(o *setup) {
			o.rejoinInterval, o.syncInterval, o.probeInterval = 0, 0, 0
			seeds(nodes...)(o)
		}))
	}
	introduced(t, nodes...)
	time.Sleep(MaxLag)
	return nodes
}

func (s *testNetwork) breakLink(a, b *testNode) {
	s.Cut(netip.MustParseAddrPort(a.Address()), netip.MustParseAddrPort(b.Address()))
	s.Cut(netip.MustParseAddrPort(b.Address()), netip.MustParseAddrPort(a.Address()))
}

// sayFor publishes perTick notifications every 10 ms.
func (n *testNode) sayFor(d time.Duration, perTick int) {
	for until := time.Now().Add(d); time.Now().Before(until); time.Sleep(10 * time.Millisecond) {
		for i := range perTick {
			n.say(fmt.Sprintf("%032d", i))
		}
	}
}

func TestRelayDeliversOnceAndProvesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		a, b := nodes[0], nodes[1]
		network.breakLink(a, b)
		const sent = 10
		for i := range sent {
			a.say(fmt.Sprint(i))
			time.Sleep(2 * time.Second)
			if !b.received(a.name, fmt.Sprint(i)) {
				t.Errorf("notification %d has not arrived after two seconds", i)
			}
		}
		for i, want := range []RelayStats{{Sent: sent}, {Received: sent}, {Forwarded: sent}} {
			if got := nodes[i].Stats().Relay; got != want {
				t.Errorf("%s counts %+v, want %+v", nodes[i].name, got, want)
			}
		}
		if got := fmt.Sprint(a.RelayedMembers(), b.RelayedMembers(), nodes[2].RelayedMembers()); got != "[n1] [n0] []" {
			t.Errorf("RelayedMembers() = %s, want [n1] [n0] []", got)
		}
		if got := a.Confirm(t.Context()); !slices.Equal(got, []string{b.name}) || b.InSync(time.Now()) {
			t.Errorf("unconfirmed: %v, in sync: %t; want [n1] and false", got, b.InSync(time.Now()))
		}

		before := len(b.allBarriers())
		network.Heal()
		time.Sleep(10 * time.Second)
		if got := b.allBarriers()[before:]; !slices.Equal(got, []string{BarrierGap}) || len(a.RelayedMembers()) > 0 {
			t.Errorf("after the repair: barriers %v, relayed %v; want one gap, and none", got, a.RelayedMembers())
		}
	})
}

// The only path is n0, n1, n2, n3. memberlist would soon declare the ends dead, so the test does not take long.
func TestRelayTakesSeveralHops(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 4)
		network.breakLink(nodes[0], nodes[2])
		network.breakLink(nodes[0], nodes[3])
		network.breakLink(nodes[1], nodes[3])
		time.Sleep(MaxLag)
		nodes[0].say("far")
		time.Sleep(time.Second)
		if !nodes[3].received("n0", "far") {
			t.Error("the notification has not arrived")
		}
	})
}

func TestRelayIsIdleInAHealthyCluster(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		done := make(chan struct{})
		go func() {
			defer close(done)
			nodes[0].sayFor(15*time.Second, 1)
		}()
		time.Sleep(5 * time.Second)
		network.start(t, "new", seeds(nodes[1]))
		time.Sleep(5 * time.Second)
		if err := nodes[2].Leave(t.Context()); err != nil {
			t.Error(err)
		}
		<-done
		time.Sleep(2 * overdueAfter)
		nodes[0].Close()
		if got, kept := nodes[0].Stats().Relay, nodes[0].relay.retainedBytes; got != (RelayStats{}) || kept > 0 {
			t.Errorf("relayed %+v, and retains %d bytes; want nothing", got, kept)
		}
	})
}

func TestRelayEndsWhenACrashedPeerIsDeclaredDead(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		nodes[2].Close()
		nodes[0].sayFor(15*time.Second, 1)
		before := nodes[0].Stats().Relay
		nodes[0].sayFor(5*time.Second, 1)
		if after := nodes[0].Stats().Relay; before.Sent == 0 || after != before {
			t.Errorf("relayed %+v and later %+v, want some and then no more", before, after)
		}
	})
}

func TestRelayUnderLoadIsBoundedAndPutsLogoutsFirst(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		a, b := nodes[0], nodes[1]
		network.breakLink(a, b)
		for i := range 8 {
			logout := invalidate(fmt.Sprint("logout", i))
			logout.Dead = true
			a.Publish(logout)
			a.sayFor(2*time.Second, 20)
			if !b.received(a.name, logout.Key.ID) {
				t.Errorf("logout %d has not arrived after two seconds", i)
			}
			for _, n := range nodes {
				// memberlist raises the score when it fails to probe a member, or has to refute a suspicion.
				queued, score := n.relay.queue.normal.NumQueued(), n.memberlist.GetHealthScore()
				if queued > maxGossipMessages+1 || score > 0 {
					t.Fatalf("%s has %d messages queued and a health score of %d", n.name, queued, score)
				}
			}
		}
		if sent, received := a.Stats().Relay.Sent, b.Stats().Relay.Received; received > sent/2 {
			t.Errorf("%d of %d notifications have arrived, want an overloaded queue", received, sent)
		}
	})
}

func TestRelayCarriesABurstOfLogouts(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		network.breakLink(nodes[0], nodes[1])
		const logouts = 1000
		for i := range logouts {
			nodes[0].Publish(proto.Invalidate{Key: invalidate(fmt.Sprintf("%032d", i)).Key, Dead: true})
		}
		time.Sleep(2 * time.Second)
		if got := nodes[1].Stats().Relay.Received; got != logouts {
			t.Errorf("%d logouts have arrived, want %d", got, logouts)
		}
	})
}

func TestGossipQueueGivesAFullPacketToPriority(t *testing.T) {
	simulate(t, func(t *testing.T, _ *testNetwork) {
		q := newGossipQueue(func() int { return 3 })
		q.add([]byte("logout"), true)
		q.add([]byte("change"), false)
		if got := fmt.Sprintf("%s", q.take(3, 12)); got != "[logout]" {
			t.Errorf("take = %s, want [logout]", got)
		}
	})
}

func TestGossipQueueDropsExpiredAndOversizedMessages(t *testing.T) {
	simulate(t, func(t *testing.T, _ *testNetwork) {
		q := newGossipQueue(func() int { return 3 })
		q.add([]byte("old"), true)
		time.Sleep(gossipLifetime)
		q.add([]byte("new"), false)
		q.add([]byte(strings.Repeat("x", maxGossipBytes+1)), false)
		time.Sleep(time.Millisecond)
		if got := fmt.Sprintf("%s", q.take(3, 1400)); got != "[new]" {
			t.Errorf("take = %s, want [new]", got)
		}
	})
}

func TestRelayStopsAtItsHopLimit(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		nodes := network.startMembers(t, 3)
		network.breakLink(nodes[0], nodes[1])
		time.Sleep(MaxLag)
		for hops, want := range []bool{false, true} {
			nodes[0].receiver.enqueueMessage(proto.EncodeMessage(proto.Relay{
				Sender: alice, Target: nodes[1].self, ID: uint64(hops), HopLimit: uint8(hops),
				Items: []proto.Notification{invalidate("id")},
			}))
			time.Sleep(time.Second)
			if got := nodes[1].received(alice.Node, "id"); got != want {
				t.Errorf("with a limit of %d hops, arrived = %t, want %t", hops, got, want)
			}
		}
	})
}
