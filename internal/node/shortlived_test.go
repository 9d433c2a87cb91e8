package node_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/testkit/netsim"
)

// withProgram runs test with a warm node and a program that has not started yet. They share only the store.
func withProgram(t *testing.T, test func(server, program *machine, kinds []cachedKind)) {
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 2, netsim.Options{Seed: anySeed})
		r.configure = func(c *config.Config) { c.Join = nil }
		server, program := r.nodes[0], r.nodes[1]
		r.network.Partition(addrs(server), addrs(program))
		server.start()
		time.Sleep(100 * time.Millisecond) // land between two of the server's checks
		test(server, program, r.cacheEachKind())
	})
}

func TestShortLivedProgramInvalidatesThroughTheStore(t *testing.T) {
	t.Parallel()
	for name, happens := range map[string]func(server, program *machine, kinds []cachedKind){
		"closes":    func(_, p *machine, kinds []cachedKind) { p.start(); p.remove(kinds); p.leave() },
		"is killed": func(_, p *machine, kinds []cachedKind) { p.start(); p.remove(kinds); p.crash() },
		"is killed and its record expires unseen": func(server, p *machine, kinds []cachedKind) {
			server.faults.disconnect(false)
			p.start()
			p.remove(kinds)
			p.crash()
			time.Sleep(20 * time.Second)
			server.faults.set(0, 0, false)
		},
		"returns after it was counted as dead": func(server, p *machine, kinds []cachedKind) {
			p.start()
			time.Sleep(time.Second)
			p.faults.disconnect(false)
			time.Sleep(20*time.Second + 100*time.Millisecond)
			server.wantServed(kinds, true)
			p.faults.set(0, 0, false)
			time.Sleep(300 * time.Millisecond) // the circuit breaker closes, but the node has yet to renew its record
			p.remove(kinds)
			p.leave()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withProgram(t, func(server, program *machine, kinds []cachedKind) {
				happens(server, program, kinds)
				time.Sleep(cluster.MaxLag)
				server.wantServed(kinds, false)
			})
		})
	}
}

func TestConfirmBeforeTheFirstCheckDoesNotAssumeToBeAlone(t *testing.T) {
	t.Parallel()
	for down, want := range map[bool]string{false: "n1", true: cluster.UnknownNodes} {
		withProgram(t, func(_, program *machine, _ []cachedKind) {
			program.faults.set(50*time.Millisecond, 0, down)
			program.start()
			if got := program.running().cluster.Confirm(context.Background()); !slices.Equal(got, []string{want}) {
				t.Errorf("unconfirmed nodes with store down = %v: got %v, want %s", down, got, want)
			}
		})
	}
}
