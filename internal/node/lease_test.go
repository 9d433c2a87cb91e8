package node_test

import (
	"context"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
)

// A restarted node acquires a lease. A peer that is unaware of the restart must not take the lease over as if it
// belonged to the crashed incarnation.
func TestLeaseOfRestartedNodeIsKept(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		holder, other := r.nodes[0], r.nodes[1]
		id := holder.create("x")
		holder.crash()
		r.network.Partition(addrs(holder), addrs(r.nodes[1:]...))
		holder.start()
		lease, err := holder.running().sessions.Acquire(context.Background(), id, locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Release(context.Background())
		if _, err := other.running().sessions.Acquire(context.Background(), id,
			locks.Options{Wait: time.Second}); err == nil {
			t.Error("Acquire() of a held lease succeeded, want an error")
		}
	})
}

func TestLeaseOfKilledNodeIsFreeAfterRestart(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		holder, other := r.nodes[0], r.nodes[1]
		id := holder.create("x")
		late, err := holder.running().sessions.Acquire(context.Background(), id, locks.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer late.Release(context.Background())
		holder.crash()
		holder.start()
		r.awaitWhole(time.Second)
		next, err := other.running().sessions.Acquire(context.Background(), id,
			locks.Options{Wait: -1})
		if err != nil {
			t.Fatal(err)
		}
		if err := next.Release(context.Background()); err != nil {
			t.Error(err)
		}
	})
}
