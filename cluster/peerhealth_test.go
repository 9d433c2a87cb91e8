package cluster

import (
	"slices"
	"testing"
	"time"

	"klatch/proto"
)

// pair simulates two nodes with separate clocks. The test delivers their heartbeats by hand.
type pair struct {
	self, peer     *peerHealth
	selfOf, peerOf *peer
	ahead          time.Duration // how far the peer's clock is ahead of this node's clock
	now            time.Time
}

func newPair() *pair {
	p := &pair{now: start, selfOf: &peer{sender: self}, peerOf: &peer{sender: alice}}
	p.self, p.peer = newPeerHealth(self, p.now), newPeerHealth(alice, p.now)
	p.self.track(live(alice), p.now)
	p.peer.track(live(self), p.now)
	// The node records stay current throughout, so that only the link limits how long this node is in sync.
	p.self.setRegistered(records{at: start.Add(24 * time.Hour)}, nil)
	return p
}

// live returns a peer map for peerHealth.track.
func live(senders ...proto.Sender) map[proto.Sender]*peer {
	peers := map[proto.Sender]*peer{}
	for _, o := range senders {
		peers[o] = &peer{sender: o}
	}
	return peers
}

func (p *pair) peerNow() time.Time { return p.now.Add(p.ahead) }

// send returns a heartbeat from this node if own is true, or else from the peer.
func (p *pair) send(own bool) proto.Heartbeat {
	from, to, now, sender := p.self, p.peerOf, p.now, self
	if !own {
		from, to, now, sender = p.peer, p.selfOf, p.peerNow(), alice
	}
	out := from.draft(to, false)
	from.complete(&out, now)
	out.heartbeat.Sender = sender
	return out.heartbeat
}

// receive delivers a heartbeat to the other node.
func (p *pair) receive(m proto.Heartbeat) {
	to, now := p.self, p.now
	if m.Sender == self {
		to, now = p.peer, p.peerNow()
	}
	to.onHeartbeat(m, now)
}

func TestInSyncExpiresAfterEchoedHeartbeat(t *testing.T) {
	p := newPair()
	if p.self.inSync(p.now) {
		t.Fatal("inSync() before any reply = true, want false")
	}
	own := p.send(true)
	p.now = p.now.Add(40 * time.Millisecond)
	p.receive(own)
	p.now = p.now.Add(700 * time.Millisecond)
	onHeartbeat := p.send(false)
	p.now = p.now.Add(40 * time.Millisecond)
	p.receive(onHeartbeat)

	if !p.self.inSync(start.Add(MaxLag - 1)) {
		t.Error("inSync() after a reply = false, want true")
	}
	if p.self.inSync(start.Add(MaxLag)) {
		t.Error("inSync() MaxLag after the echoed heartbeat was sent = true, want false")
	}
}

// A peer that fails right after a barrier may not have repeated a lost warning, whose write can land at any time.
func TestInSyncCountsFromBarrierUntilWarningsAreRepeated(t *testing.T) {
	for wait := 100 * time.Millisecond; wait < 2*RepeatWithin; wait += 100 * time.Millisecond {
		p := newPair()
		p.self.noteBarrier(start)
		p.now = start.Add(wait)
		p.receive(p.send(true))
		p.receive(p.send(false))
		if !p.self.inSync(p.now) {
			t.Errorf("heartbeat %s after the barrier: inSync() = false at once, want true", wait)
		}
		if got, want := p.self.inSync(start.Add(MaxLag)), wait >= RepeatWithin; got != want {
			t.Errorf("heartbeat %s after the barrier: inSync() = %t at the staleness bound, want %t", wait, got, want)
		}
	}
}

func TestInSyncRequiresEcho(t *testing.T) {
	p := newPair()
	p.receive(p.send(false))
	if p.self.inSync(p.now) {
		t.Error("inSync() after a heartbeat without an echo = true, want false")
	}
}

func TestInSyncExpiresAfterSuspend(t *testing.T) {
	p := newPair()
	p.now = time.Now()
	p.self.setRegistered(records{at: p.now}, nil)
	p.receive(p.send(true))
	p.receive(p.send(false))
	slept := p.now.Add(time.Hour).Round(0) // only the wall clock advances, as during system suspend
	if p.self.inSync(slept) {
		t.Error("inSync() after a suspend = true, want false")
	}
	if !p.self.inSync(p.now.Add(time.Second)) {
		t.Error("inSync() a second later = false, want true")
	}
}

func TestHeartbeatsMeasureRTTAndClockOffset(t *testing.T) {
	p := newPair()
	p.self.track(live(alice, bob), p.now)
	p.ahead = 5 * time.Second
	own := p.send(true)
	p.now = p.now.Add(30 * time.Millisecond)
	p.receive(own)
	p.now = p.now.Add(time.Second)
	onHeartbeat := p.send(false)
	p.now = p.now.Add(30 * time.Millisecond)
	p.receive(onHeartbeat)

	link := p.self.known[alice]
	if link.rtt != 60*time.Millisecond || link.offset != p.ahead {
		t.Errorf("got a round trip of %v and a peer that is %v ahead, want 60ms and %v", link.rtt, link.offset, p.ahead)
	}
	if _, delays := p.self.measured(); delays.Count != 1 || delays.Sum != 30*time.Millisecond {
		t.Errorf("measured() = %+v, want one sample of 30ms", delays)
	}
	if ahead, clocks := p.self.clock(); clocks != 2 || ahead != -p.ahead {
		t.Errorf("ahead by %v of %d clocks, want -5s of 2", ahead, clocks)
	}
}

func TestClockIsComparedWithTheMedian(t *testing.T) {
	tests := []struct {
		name    string
		offsets []time.Duration // of the peers' clocks
		ahead   time.Duration
	}{
		{"one peer is wrong", []time.Duration{0, -5 * time.Second}, 0},
		{"the other way", []time.Duration{0, 5 * time.Second}, 0},
		{"this node's clock is wrong", []time.Duration{5 * time.Second, 5 * time.Second}, -5 * time.Second},
		{"three peers, one wrong", []time.Duration{0, 0, 5 * time.Second}, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := newPeerHealth(self, start)
			for i, offset := range tt.offsets {
				l.known[proto.Sender{Node: "n", Incarnation: uint64(i + 1)}] =
					&link{rtt: time.Millisecond, offset: offset}
			}
			if ahead, clocks := l.clock(); clocks != len(tt.offsets)+1 || ahead != tt.ahead {
				t.Errorf("ahead by %v (%d clocks), want %v", ahead, clocks, tt.ahead)
			}
		})
	}
}

func TestPeerHealthPollsQuietPeer(t *testing.T) {
	p := newPair()
	steps := []struct {
		after time.Duration
		want  bool
	}{
		{0, false},
		{pollAfter, false},
		{pollAfter + 1, true},
	}
	p.receive(p.send(true))
	p.receive(p.send(false))
	for _, step := range steps {
		if got, _ := p.self.wants(alice, start.Add(step.after)); got != step.want {
			t.Errorf("wants() after %v = %t, want %t", step.after, got, step.want)
		}
	}
	p.now = start.Add(pollAfter + 1)
	out := p.self.draft(p.peerOf, true)
	p.self.complete(&out, p.now)
	if got, _ := p.self.wants(alice, p.now.Add(pollEvery-1)); got {
		t.Errorf("wants() within pollEvery of a poll = true, want false")
	}
}

func TestInSyncWithUnreachableNodes(t *testing.T) {
	look := func(after time.Duration, alive ...proto.Sender) records {
		return records{at: start.Add(after), alive: alive}
	}
	onlySelf := func(o proto.Sender) bool { return o == self }
	tests := []struct {
		name    string
		happens func(l *peerHealth)
		inSync  bool
		lapses  bool // expected lapsed result after ten seconds with no other records
	}{
		{"before the first search for records", func(l *peerHealth) {}, false, false},
		{"no other node", func(l *peerHealth) { l.setRegistered(look(1, self), onlySelf) }, true, false},
		{
			"a node that was never a member", func(l *peerHealth) { l.setRegistered(look(1, self, bob), onlySelf) },
			false, true,
		},
		{"one whose record is known to be out of date", func(l *peerHealth) {
			l.setRegistered(look(1, self, bob), func(proto.Sender) bool { return true })
		}, true, false},
		{"a member that failed", func(l *peerHealth) {
			l.track(live(bob), start)
			l.track(live(), start)
			l.depart(bob, false, start.Add(1))
			l.setRegistered(look(2, self, bob), onlySelf)
		}, false, true},
		{"a member that failed after the search began", func(l *peerHealth) {
			l.track(live(bob), start)
			l.track(live(), start)
			l.depart(bob, false, start.Add(2))
			l.setRegistered(look(1, self), onlySelf)
		}, false, true},
		{"a member that left", func(l *peerHealth) {
			l.setRegistered(look(1, self), onlySelf)
			l.track(live(bob), start)
			l.track(live(), start)
			l.depart(bob, true, start.Add(1))
		}, true, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := newPeerHealth(self, start)
			tt.happens(l)
			if got := l.inSync(start.Add(time.Second)); got != tt.inSync {
				t.Errorf("inSync() = %v, want %v", got, tt.inSync)
			}
			later := look(10*time.Second, self)
			if got := l.lapsed(later); got != tt.lapses {
				t.Errorf("lapsed() = %v, want %v", got, tt.lapses)
			}
			if l.setRegistered(later, onlySelf); !l.inSync(start.Add(10 * time.Second)) {
				t.Error("inSync() with no other node left = false, want true")
			}
		})
	}
}

// Two live nodes share a name, and memberlist briefly removes the later one, as can happen on a busy machine. The
// earlier node must regain the name after the later one rejoins.
func TestNameClashEarlierNodeKeepsName(t *testing.T) {
	p := newPair()
	later := proto.Sender{Node: alice.Node, Incarnation: alice.Incarnation + 1}
	both := live(alice, later)
	p.self.track(both, p.now)
	touch := func(from proto.Sender) (named bool) {
		p.now = p.now.Add(time.Second)
		own := p.self.draft(both[from], false)
		p.self.complete(&own, p.now)
		return p.self.onHeartbeat(proto.Heartbeat{
			Sender: from, Sent: uint64(p.now.UnixMicro()), Echo: own.heartbeat.Sent,
		}, p.now)
	}
	for _, what := range []string{"at first", "after it was taken for dead"} {
		if !touch(later) {
			t.Errorf("%s: the heartbeat of the later node does not count as its first", what)
		}
		if !touch(alice) {
			t.Errorf("%s: the earlier node does not get its name back", what)
		}
		p.self.track(live(alice), p.now)
		p.self.track(both, p.now)
	}
}

func TestWaiterCollectsAcks(t *testing.T) {
	p := newPair()
	p.self.track(live(alice, bob), p.now)
	w := newWaiter()
	p.self.addWaiter(w, 5, p.now)
	for _, m := range []proto.Heartbeat{{Sender: alice, Applied: 4}, {Sender: alice, Applied: 5}} {
		p.self.onHeartbeat(m, p.now)
	}
	select {
	case <-w.done:
		t.Fatal("the waiter finished without bob's ack")
	default:
	}
	if got := p.self.removeWaiter(w); !slices.Equal(got, []string{"bob"}) {
		t.Errorf("removeWaiter() = %v, want bob", got)
	}

	w = newWaiter()
	p.self.addWaiter(w, 5, p.now)
	p.self.track(live(alice), p.now)
	p.self.depart(bob, true, p.now)
	<-w.done
	if got := p.self.removeWaiter(w); len(got) != 0 {
		t.Errorf("removeWaiter() = %v, want none once bob has left", got)
	}
}

func TestWaiterSkipsAndReportsSuspectedPeer(t *testing.T) {
	p := newPair()
	p.receive(p.send(true))
	p.receive(p.send(false))
	ask := p.self.draft(p.peerOf, true)
	p.self.complete(&ask, p.now)
	w := newWaiter()
	p.self.addWaiter(w, 1, p.now.Add(suspectAfter))
	<-w.done
	if got := p.self.removeWaiter(w); !slices.Equal(got, []string{"alice"}) {
		t.Errorf("removeWaiter() = %v, want alice", got)
	}
}

func TestPeerHealthCountsTimeOutOfSync(t *testing.T) {
	l := newPeerHealth(self, start)
	l.account(start.Add(2 * time.Second))
	l.setRegistered(records{at: start.Add(4 * time.Second)}, nil)
	l.account(start.Add(5 * time.Second))
	if bypassed, _ := l.measured(); bypassed != 2*time.Second {
		t.Errorf("bypassed = %v, want 2s", bypassed)
	}
}

func TestHeartbeatShowsThatClockWasSetBack(t *testing.T) {
	var l link
	first := l.send(start)
	l.send(start.Add(2 * time.Hour))
	if got := l.send(start); got != first+1 {
		t.Errorf("Sent = %d, want %d: the corrected time, but no earlier heartbeat's", got, first+1)
	}
}
