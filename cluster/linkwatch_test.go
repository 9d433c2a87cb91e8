package cluster

import (
	"testing"
	"time"

	"klatch/internal/testkit/netsim"
)

// afterQuiet calls check when the link between two idle nodes has just stalled, at various phases of their timers.
func afterQuiet(t *testing.T, check func(t *testing.T, a, b *testNode)) {
	for phase := time.Duration(0); phase < heartbeatEvery; phase += 70 * time.Millisecond {
		simulate(t, func(t *testing.T, network *testNetwork) {
			time.Sleep(phase)
			a := network.start(t, "a", withoutProbes) // b must stay a member
			b := network.start(t, "b", seeds(a))
			introduced(t, a, b)
			time.Sleep(5*time.Second + phase)
			network.SetConditions(netsim.Conditions{Delay: 5 * time.Second})
			check(t, a, b)
		})
	}
}

func (n *testNode) copyOfLink(to *testNode) link {
	n.health.mu.Lock()
	defer n.health.mu.Unlock()
	return *n.health.known[to.self]
}

func TestQuietLinkIsPolledOnTime(t *testing.T) {
	afterQuiet(t, func(t *testing.T, a, b *testNode) {
		time.Sleep(MaxLag)
		l := a.copyOfLink(b)
		if got := l.unechoedSince.Sub(l.knownUntil); got < 0 || got > pollAfter+pollEvery {
			t.Errorf("polled %v after the last proof, want at most %v", got, pollAfter+pollEvery)
		}
	})
}

func TestQuietLinkIsRelayedOnTime(t *testing.T) {
	afterQuiet(t, func(t *testing.T, a, b *testNode) {
		a.Publish(invalidate("x"))
		time.Sleep(overdueAfter + stallCheckEvery + time.Millisecond)
		if got, want := a.copyOfLink(b).relayed, a.seq.Load(); got != want {
			t.Errorf("relayed up to batch %d, want %d", got, want)
		}
	})
}
