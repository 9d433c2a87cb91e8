package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// withoutProbes disables memberlist's failure detector.
func withoutProbes(o *setup) { o.probeInterval = time.Hour }

func TestLivenessDetectsProcessExit(t *testing.T) {
	t.Parallel()
	// Freeze a's clock, so that no heartbeat is ever overdue and only the bus connection can detect the exit.
	now := time.Now()
	a := startNode(t, "a", func(o *setup) { withoutProbes(o); o.Now = func() time.Time { return now } })
	b := startNode(t, "b", func(o *setup) { seeds(a)(o); withoutProbes(o) })
	introduced(t, a, b)

	b.Close()
	testkit.WaitFor(t, maxWait, "b has failed", func() bool { _, alive := a.sees("b"); return !alive })
	if unconfirmed := a.Confirm(t.Context(), invalidate("1")); len(unconfirmed) != 1 {
		t.Errorf("Confirm() = %v, want b", unconfirmed)
	}
	if _, err := Call(t.Context(), a, "b", echoMethod, "hello"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("Call(b) = %v, want %v", err, ErrUnreachable)
	}
}

func TestLivenessDetectsAddressReuse(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", withoutProbes)
	b := startNode(t, "b", func(o *setup) { seeds(a)(o); withoutProbes(o) })
	introduced(t, a, b)
	old := a.members.named("b")
	b.Close()
	c := startNode(t, "c", listenOn(t, old.address().String(), ""))
	testkit.WaitFor(t, maxWait, "a sees c instead of b, without a seed", func() bool {
		_, ended := a.sees("b")
		_, alive := a.sees(c.name)
		return !ended && alive
	})
}

func TestUnreachedReportsWrongAdvertiseAddress(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", func(o *setup) { seeds(a)(o); listenOn(t, testkit.ReserveAddress(t), "127.0.0.1:1")(o) })
	testkit.WaitFor(t, maxWait, "b knows that a cannot reach it", func() bool {
		return slices.Equal(b.MembersUnableToConnect(), []string{"a"})
	})
	if got := a.MembersUnableToConnect(); len(got) > 0 {
		t.Errorf("a.MembersUnableToConnect() = %v, want none", got)
	}
	c := startNode(t, "c", seeds(a))
	introduced(t, a, c)
	if got := c.MembersUnableToConnect(); len(got) > 0 {
		t.Errorf("c.MembersUnableToConnect() = %v, want none", got)
	}
}

func TestSilentPeerRecoversOnReply(t *testing.T) {
	p := newPair()
	late := p.send(true)
	p.now = p.now.Add(10 * time.Millisecond)
	if !p.self.silence(alice, p.now) || p.self.silence(alice, p.now) {
		t.Fatal("want alice to fall silent once")
	}
	p.receive(late)
	p.receive(p.send(false))
	if !p.self.isSilent(alice) {
		t.Error("isSilent() after a reply to an old heartbeat = false, want true")
	}
	p.now = p.now.Add(10 * time.Millisecond)
	p.receive(p.send(true))
	if first := p.self.onHeartbeat(p.send(false), p.now); !first || p.self.isSilent(alice) {
		t.Error("alice is still marked as failed after a fresh reply")
	}
}

// After a pause, all peers appear silent. The node must poll them before declaring them dead.
func TestPausedNodePollsBeforeFailingPeers(t *testing.T) {
	p := newPair()
	p.receive(p.send(true))
	p.receive(p.send(false))
	p.now = p.now.Add(time.Minute)
	if _, silent := p.self.wants(alice, p.now); silent {
		t.Error("silent before any poll = true, want false")
	}
	ask := p.self.draft(p.peerOf, true)
	p.self.complete(&ask, p.now)
	if _, silent := p.self.wants(alice, p.now.Add(time.Second)); !silent {
		t.Error("silent a second after the poll = false, want true")
	}
}
