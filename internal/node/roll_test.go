package node_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/netsim"
)

// withRoll runs a test on three nodes that have known each other for a while.
func withRoll(t *testing.T, test func(r *rig, a, b, c *machine)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3, netsim.Options{})
		time.Sleep(3 * time.Second)
		test(r, r.nodes[0], r.nodes[1], r.nodes[2])
	})
}

// restart stops a node gracefully, and starts it again.
func (c *machine) restart() {
	c.leave()
	c.start()
	c.rig.await(time.Minute, c.name+" is ready", c.running().isReady)
}

// wantFailed checks that the node lists exactly the named members as failed, all through the next two minutes.
func (c *machine) wantFailed(want ...string) {
	c.rig.t.Helper()
	failed := func() (names []string) {
		for _, m := range c.running().cluster.Members() {
			if !m.Alive {
				names = append(names, m.Name)
			}
		}
		return names
	}
	c.rig.await(30*time.Second, c.name+" knows who has failed", func() bool { return slices.Equal(failed(), want) })
	for range 240 {
		if time.Sleep(500 * time.Millisecond); !slices.Equal(failed(), want) {
			c.rig.t.Fatalf("%s lists %v as failed, want %v", c.name, failed(), want)
		}
	}
}

func TestFailureIsReportedThroughRestartsUntilRemoval(t *testing.T) {
	withRoll(t, func(r *rig, a, b, c *machine) {
		c.crash()
		a.restart()
		b.restart()
		a.wantFailed("n3")
		b.restart() // by now, n3 is not in the index of nodes either
		b.wantFailed("n3")

		noError(r.t, a.running().cluster.RemoveMember(r.t.Context(), "n3"))
		a.wantFailed()
		b.restart()
		b.wantFailed()
	})
}

func TestFailureIsReportedAfterAPowerCutUntilTheNodeReturns(t *testing.T) {
	withRoll(t, func(r *rig, a, b, c *machine) {
		for _, m := range r.nodes {
			m.crash()
		}
		time.Sleep(time.Hour)
		a.start()
		b.start()
		a.wantFailed("n3")
		c.start()
		a.wantFailed()
	})
}

func TestGracefulStopIsNoFailure(t *testing.T) {
	withRoll(t, func(_ *rig, a, b, c *machine) {
		c.leave()
		a.wantFailed()
		b.restart()
		b.wantFailed()
	})
}

// A container without a fixed name gets another one at each start.
func TestNodeThatWasAlwaysAloneIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 2, netsim.Options{})
		r.nodes[0].start()
		time.Sleep(time.Minute)
		r.nodes[0].crash()
		r.nodes[1].start()
		r.nodes[1].wantFailed()
	})
}
