package node_test

import (
	"fmt"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/proto"
	"klatch/store"
)

const (
	// writtenOff is an absence after which the peers consider a node dead, and trust their caches again.
	writtenOff = 25 * time.Second
	// forgotten is one after which they have also removed its name from the store.
	forgotten = 80 * time.Second
)

func fullStore(proto.Key) error { return &store.RefusedError{Reason: "full", Cause: store.ErrNoSpace} }

// shardDown returns a fault that fails the writes of some node records.
func shardDown(ids ...string) func(proto.Key) error {
	return func(key proto.Key) error {
		for _, id := range ids {
			if key == proto.NodeKey(proto.DefaultTenant, id) {
				return fmt.Errorf("%w: %w", store.ErrUnavailable, store.ErrPartial)
			}
		}
		return nil
	}
}

func TestLogoutOnWrittenOffNodeIsFinal(t *testing.T) {
	t.Parallel()
	for state, fault := range map[string]func(proto.Key) error{
		"healthy store":  nil,
		"full store":     fullStore,
		"own shard down": shardDown("n2"),
	} {
		for _, absence := range []time.Duration{writtenOff, forgotten} {
			t.Run(fmt.Sprint(state, " after ", absence), func(t *testing.T) {
				inConfiguredRig(t, 2, func(c *config.Config) { c.Near.MaxAge = noMaxAge }, func(r *rig) {
					peer, away := r.nodes[0], r.nodes[1]
					id := peer.create("v")
					r.network.Partition(addrs(peer), addrs(away))
					away.faults.disconnect(false)
					time.Sleep(absence - 5*time.Second)
					peer.faults.failPuts(fault)
					away.faults.failPuts(fault)
					time.Sleep(5*time.Second + 100*time.Millisecond)
					peer.read(id, record.Session)

					away.faults.set(0, 0, false)
					r.await(time.Second, "the logout succeeds", func() bool {
						return second(away.running().sessions.Delete(r.t.Context(), id)) == nil
					})
					away.crash()
					time.Sleep(cluster.MaxLag)
					_, err := peer.running().sessions.Load(r.t.Context(), id, sessiondb.LoadOptions{Passive: true})
					if err == nil {
						r.t.Error("the peer serves the session, want it gone")
					}
				})
			})
		}
	}
}

func TestWritesWorkWhileNodeRecordsAreOnFailedShards(t *testing.T) {
	t.Parallel()
	for _, ids := range [][]string{{"n1"}, {"#index"}, {"n1", "#index"}} {
		inVisibilityRig(t, true, func(r *rig) {
			id := r.nodes[0].create("")
			for _, n := range r.nodes {
				n.faults.failPuts(shardDown(ids...))
			}
			for i := range 20 {
				time.Sleep(time.Second)
				began := time.Now()
				r.nodes[0].write(id, fmt.Sprint(i))
				if took := time.Since(began); took > 2*oneWay {
					r.t.Fatalf("write %d without %v took %v, want a round trip", i, ids, took)
				}
			}
		})
	}
}
