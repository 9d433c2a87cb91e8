package node_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/netsim"
)

func TestRestartRejoinsDespiteClockSkew(t *testing.T) {
	t.Parallel()
	for _, clock := range []time.Duration{0, -900 * time.Millisecond, 900 * time.Millisecond} {
		t.Run(clock.String(), func(t *testing.T) {
			inRig(t, 3, func(r *rig) {
				n1, n2 := r.nodes[0], r.nodes[1]
				n2.crash()
				n2.clock = clock
				time.Sleep(300 * time.Millisecond)
				n2.start()
				r.await(time.Second, "n1 knows the new incarnation", func() bool {
					incarnation, ok := n1.running().cluster.Incarnation("n2")
					return ok && incarnation == n2.running().incarnation
				})
				r.awaitWhole(time.Second)

				// Meanwhile the peers declare the old incarnation dead. They must not drop the new one along with it.
				time.Sleep(30 * time.Second)
				series := r.newSeries(n2)
				var clients sync.WaitGroup
				series.run(time.Now().Add(20*time.Second), &clients)
				r.network.Cut(n1.addr, n2.addr) // n3 can still reach both
				r.network.Cut(n2.addr, n1.addr)
				clients.Wait()
			})
		})
	}
}

func TestNameConflictStopsTheLaterNode(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		first := r.nodes[1]
		time.Sleep(time.Second)
		second := &machine{rig: r, name: first.name, addr: netsim.Addr(9), faults: storeFaults{seed: anySeed}}
		if err := second.tryStart(); !isNameTaken(err) {
			r.t.Fatalf("starting a namesake of a reachable node: got %v, want name-taken", err)
		}
		r.network.Partition(addrs(second))
		second.start()
		r.network.Heal()
		loser := second.running()
		defer loser.Close()
		r.await(3*time.Second, "the second finds its name taken", func() bool {
			return second.running().cluster.NameTaken()
		})

		series := r.newSeries(first)
		var clients sync.WaitGroup
		series.run(time.Now().Add(20*time.Second), &clients)
		clients.Wait()
		if first.running().cluster.NameTaken() {
			t.Error("NameTaken() on the older node = true, want false")
		}
		if ready, state := loser.Ready(); ready || state != "stopped" || !isNameTaken(loser.Err()) {
			t.Errorf("the later node has Ready() = %t, %s and Err() = %v, want false, stopped and name-taken",
				ready, state, loser.Err())
		}
		r.awaitWhole(time.Second)
		for _, n := range r.nodes {
			if incarnation, _ := n.running().cluster.Incarnation(first.name); n != first &&
				incarnation != first.running().incarnation {
				t.Errorf("%s has incarnation %d for %s, which has left", n.name, incarnation, first.name)
			}
		}
	})
}

func isNameTaken(err error) bool {
	return err != nil && strings.Contains(err.Error(), health.NameTaken.Name)
}
