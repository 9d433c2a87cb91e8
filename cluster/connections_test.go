package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

// wantConfirmedIn requires that all peers confirm a new notification within the given time.
func (n *testNode) wantConfirmedIn(t *testing.T, limit time.Duration) {
	t.Helper()
	began := time.Now()
	unconfirmed := n.Confirm(t.Context(), invalidate(strings.Repeat("x", 200)))
	if took := time.Since(began); len(unconfirmed) > 0 || took > limit {
		t.Errorf("%s: Confirm() = %v after %v, want none within %v", n.name, unconfirmed, took, limit)
	}
}

func TestBlockedUDPIsReportedAndSlowsNothing(t *testing.T) {
	type addr = netip.AddrPort
	for name, tt := range map[string]struct {
		lose netsim.Filter
		want string // what a, b and c report
	}{
		"nowhere":    {nil, "[] [] []"},
		"everywhere": {func(_, _ addr, _ []byte) bool { return true }, "[b c] [a c] [a b]"},
		"if large":   {func(_, _ addr, p []byte) bool { return len(p) > 1200 }, "[b c] [a c] [a b]"},
		"to a":       {func(_, to addr, _ []byte) bool { return to == netsim.Addr(1) }, "[b c] [] []"},
		"from a":     {func(from, _ addr, _ []byte) bool { return from == netsim.Addr(1) }, "[] [a] [a]"},
		"from c to b": {
			func(from, to addr, _ []byte) bool { return from == netsim.Addr(3) && to == netsim.Addr(2) }, "[] [c] []",
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, network *testNetwork) {
				network.Lose(tt.lose)
				withoutPushPull := func(o *setup) { o.syncInterval = time.Hour }
				a := network.start(t, "a", withoutPushPull)
				b := network.start(t, "b", func(o *setup) { withoutPushPull(o); seeds(a)(o) })
				c := network.start(t, "c", func(o *setup) { withoutPushPull(o); seeds(a)(o) })
				time.Sleep(time.Second)
				for range maxLostProbes + 1 {
					time.Sleep(probeEvery)
					for _, n := range []*testNode{a, b, c} {
						n.wantConfirmedIn(t, 2*time.Millisecond)
					}
				}
				if got := fmt.Sprint(a.UDPBlocked(), b.UDPBlocked(), c.UDPBlocked()); got != tt.want {
					t.Errorf("UDPBlocked() = %s, want %s", got, tt.want)
				}

				if err := c.Leave(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(10 * time.Millisecond)
				for _, n := range []*testNode{a, b} {
					if len(n.Members()) != 2 || len(n.allBarriers()) != 1 || !n.InSync(time.Now()) {
						t.Errorf("%s has members %v and barriers %v, want 2 and 1, and to be in sync",
							n.name, n.Members(), n.allBarriers())
					}
				}

				network.Lose(nil)
				time.Sleep(2 * probeEvery)
				if got := slices.Concat(a.UDPBlocked(), b.UDPBlocked()); len(got) > 0 {
					t.Errorf("UDPBlocked() after the repair = %v, want none", got)
				}
			})
		})
	}
}

func TestStalledPeerLosesBatchesAndDelaysNoOther(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", withoutProbes)
		b := network.start(t, "b", func(o *setup) { withoutProbes(o); seeds(a)(o) })
		c := network.start(t, "c", func(o *setup) { withoutProbes(o); seeds(a)(o) })
		introduced(t, a, b, c)
		network.Cut(netsim.Addr(1), netsim.Addr(2))
		const idBytes = 200
		items := slices.Repeat([]proto.Notification{invalidate(strings.Repeat("x", idBytes))}, 500)
		for i := range maxUnsentBytes/idBytes/len(items) + 5 {
			a.Publish(append(items, invalidate(fmt.Sprint(i)))...)
			time.Sleep(linger + 2*writeWithin)
			if !c.received("a", fmt.Sprint(i)) {
				t.Fatalf("c has not received batch %d", i)
			}
		}
		network.Heal()
		time.Sleep(MaxLag)
		if !b.received("a", "10") || b.barrierCount(BarrierGap) == 0 || c.barrierCount(BarrierGap) > 0 {
			t.Errorf("b received a queued batch: %t, and raised %v; c raised %v; want true, and a gap only on b",
				b.received("a", "10"), b.allBarriers(), c.allBarriers())
		}
	})
}

func TestSilentConnectionIsReplacedAtAnyLoad(t *testing.T) {
	for pause := 10 * time.Millisecond; pause < 10*time.Second; pause *= 5 {
		simulate(t, func(t *testing.T, network *testNetwork) {
			a := network.start(t, "a", withoutProbes)
			b := network.start(t, "b", func(o *setup) { withoutProbes(o); seeds(a)(o) })
			introduced(t, a, b)
			a.faults.silence()
			for began := time.Now(); time.Since(began) < 2*silentAfter; time.Sleep(pause) {
				a.say("x")
			}
			if !a.InSync(time.Now()) || !b.InSync(time.Now()) {
				t.Errorf("with a notification every %s, the nodes are not in sync after %s", pause, 2*silentAfter)
			}
		})
	}
}

func TestLargeRepliesYieldToNotifications(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		zeros, mux := Method[int, []byte]{Name: "test.zeros"}, new(Mux)
		Handle(mux, zeros, func(_ context.Context, n int) ([]byte, error) { return make([]byte, n), nil })
		a := network.start(t, "a", func(o *setup) { o.Mux = mux })
		b := network.start(t, "b", seeds(a))
		time.Sleep(time.Second)
		const size = 2 * maxUnsentBytes / maxHandlers // a millisecond's worth
		var calls sync.WaitGroup
		for range maxHandlers {
			calls.Go(func() {
				if got, err := Call(t.Context(), b, "a", zeros, size); err != nil || len(got) != size {
					t.Errorf("Call = %d bytes, %v, want %d", len(got), err, size)
				}
			})
		}
		time.Sleep(2 * time.Millisecond)
		a.wantConfirmedIn(t, 5*time.Millisecond)
		calls.Wait()
		if _, err := Call(t.Context(), b, "a", zeros, maxReplyBytes); !errors.Is(err, ErrRefused) {
			t.Errorf("Call with an oversized reply = %v, want %v", err, ErrRefused)
		}
	})
}

func TestBusConnectionFollowsKeys(t *testing.T) {
	withPair(t, func(t *testing.T, a, b *testNode) {
		before := a.conns.to(b.self)
		fresh := bytes.Repeat([]byte("k"), 32)
		for _, keys := range [][][]byte{{testKey, fresh}, {fresh, testKey}, {fresh}} {
			for _, n := range []*testNode{a, b} {
				if err := n.SetKeys(keys); err != nil {
					t.Fatal(err)
				}
				a.wantConfirmedIn(t, 2*time.Millisecond)
			}
		}
		if a.conns.to(b.self) != before {
			t.Error("the rotation has broken the connection")
		}
		if err := a.SetKeys([][]byte{testKey}); err != nil {
			t.Fatal(err)
		}
		if got := a.Confirm(t.Context(), invalidate("old key")); len(got) != 1 || b.received("a", "old key") {
			t.Errorf("Confirm() under a removed key = %v, want b, which must not apply it", got)
		}
	})
}
