package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/proto"
)

// withoutProbes keeps memberlist from noticing that a member is dead.
func withoutProbes(o *Options) { o.probeInterval = time.Hour }

func TestAnEndedProcessIsKnownAtOnce(t *testing.T) {
	t.Parallel()
	now := time.Now() // a's clock stands still, so no heartbeat is ever overdue: only the liveness connection can tell
	a := startNode(t, "a", func(o *Options) { withoutProbes(o); o.Now = func() time.Time { return now } })
	b := startNode(t, "b", func(o *Options) { seeds(a)(o); withoutProbes(o) })
	introduced(t, a, b)
	testkit.WaitFor(t, maxWait, "both have a lifeline", func() bool { return a.livenessConnsHeld() == 1 && b.livenessConnsHeld() == 1 })

	b.Close()
	testkit.WaitFor(t, maxWait, "b has vanished", func() bool { _, alive := a.sees("b"); return !alive })
	if unconfirmed := a.Confirm(t.Context(), invalidate("1")); len(unconfirmed) != 1 {
		t.Errorf("unconfirmed are %v, want b", unconfirmed)
	}
	if _, err := Call(t.Context(), a, "b", echoOverTCP, "hello"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Call(b) = %v, want %v", err, ErrUnreachable)
	}
}

func TestAProcessIsKnownToHaveEndedIfAnotherHasItsAddress(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", withoutProbes)
	b := startNode(t, "b", func(o *Options) { seeds(a)(o); withoutProbes(o) })
	introduced(t, a, b)
	old := a.members.named("b")
	b.Close()
	c := startNode(t, "c", func(o *Options) { o.Bind = old.address().String() })
	testkit.WaitFor(t, maxWait, "a has c for a member, without a seed, and b no more", func() bool {
		_, ended := a.sees("b")
		_, alive := a.sees(c.name)
		return !ended && alive
	})
}

// livenessConnsHeld returns how many other nodes have a lifeline to this one.
func (n *testNode) livenessConnsHeld() int { return int(n.transport.livenessConns.Load()) }

func TestANodeLearnsThatItsAddressIsWrong(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", func(o *Options) { seeds(a)(o); o.Advertise = "127.0.0.1:1" })
	testkit.WaitFor(t, maxWait, "b knows that a cannot reach it", func() bool { return slices.Equal(b.Unreached(), []string{"a"}) })
	if got := a.Unreached(); len(got) > 0 {
		t.Errorf("a is said to be out of reach of %v", got)
	}
	c := startNode(t, "c", seeds(a))
	testkit.WaitFor(t, maxWait, "a and c reach each other", func() bool { return a.livenessSays("c") && c.livenessSays("a") })
	if got := c.Unreached(); len(got) > 0 {
		t.Errorf("c is said to be out of reach of %v", got)
	}
}

// livenessSays reports whether a peer has said that it reaches this node.
func (n *testNode) livenessSays(peer string) bool {
	n.livenessConns.mu.Lock()
	defer n.livenessConns.mu.Unlock()
	for sender, reached := range n.livenessConns.reached {
		if sender.Node == peer && reached {
			return true
		}
	}
	return false
}

func TestAFalseAlarmEndsWithTheNextAnswer(t *testing.T) {
	p := newPair()
	late := p.send(true, 0)
	p.now = p.now.Add(10 * time.Millisecond)
	if !p.self.silence(alice, p.now) || p.self.silence(alice, p.now) {
		t.Fatal("want alice to fall silent once")
	}
	p.receive(late, 0)
	p.receive(p.send(false, 0), 0)
	if !p.self.isSilent(alice) {
		t.Error("an answer that was under way counts as a sign of life")
	}
	p.now = p.now.Add(10 * time.Millisecond)
	p.receive(p.send(true, 0), 0)
	if first := p.self.onHeartbeat(p.send(false, 0), p.now); !first || p.self.isSilent(alice) {
		t.Error("alice answers, and still counts as vanished")
	}
}

// After a node was frozen, all peers seem to be silent. The node must ask them before it takes them for dead.
func TestANodeThatWasFrozenAsksBeforeItTakesPeersForDead(t *testing.T) {
	p := newPair()
	p.receive(p.send(true, 0), 0)
	p.receive(p.send(false, 0), 0)
	p.now = p.now.Add(time.Minute)
	if _, silent := p.self.wants(alice, p.now); silent {
		t.Error("alice is taken for dead, but was not asked")
	}
	ask := p.self.draft(p.peerOf, proto.ReplyDatagram)
	p.self.complete(&ask, p.now)
	if _, silent := p.self.wants(alice, p.now.Add(time.Second)); !silent {
		t.Error("alice has not answered for a second, and is not taken for dead")
	}
}
