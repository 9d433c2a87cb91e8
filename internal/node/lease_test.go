package node

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sessiondb"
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
		lease, err := holder.running().sessions.Locker().Acquire(context.Background(), id, sessiondb.LeaseOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer lease.Release(context.Background())
		if _, err := other.running().sessions.Locker().Acquire(context.Background(), id,
			sessiondb.LeaseOptions{Wait: time.Second}); err == nil {
			t.Error("Acquire() of a held lease succeeded, want an error")
		}
	})
}

func TestLeaseOfKilledNodeIsFreeAfterRestart(t *testing.T) {
	t.Parallel()
	inRig(t, 3, func(r *rig) {
		holder, other := r.nodes[0], r.nodes[1]
		id := holder.create("x")
		late, err := holder.running().sessions.Locker().Acquire(context.Background(), id, sessiondb.LeaseOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer late.Release(context.Background())
		holder.crash()
		holder.start()
		r.awaitWhole(time.Second)
		next, err := other.running().sessions.Locker().Acquire(context.Background(), id,
			sessiondb.LeaseOptions{Wait: -1})
		if err != nil {
			t.Fatal(err)
		}
		if err := next.Release(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

// This test takes lockTimeout, which is how long the stopping node lets the request wait.
func TestLeaseWaitersAreReleasedOnLeave(t *testing.T) {
	t.Parallel()
	n, err := Start(t.Context(), valid(), NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	s, err := n.Sessions().Create(t.Context(), sessiondb.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := n.engine.sessions.Locker().AcquireForClient(t.Context(), s.ID(),
		sessiondb.LeaseOptions{TTL: time.Minute}); err != nil {
		t.Fatal(err)
	}
	answered := make(chan error, 1)
	go func() {
		response, err := http.Post("http://"+n.Address("http")+"/v1/sessions/"+s.ID()+"/lock", "application/json",
			strings.NewReader(`{"wait":"1m"}`))
		if err == nil {
			response.Body.Close()
			if response.StatusCode != http.StatusLocked || response.Header.Get("Retry-After") == "" {
				err = fmt.Errorf("%s, Retry-After %q", response.Status, response.Header.Get("Retry-After"))
			}
		}
		answered <- err
	}()
	for n.engine.sessions.Stats().LeaseWaits == 0 {
		time.Sleep(time.Millisecond)
	}
	n.Drain(false)
	if err := n.Run(t.Context()); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	if err := <-answered; err != nil {
		t.Errorf("waiting request got %v, want 423 with Retry-After", err)
	}
	http.DefaultClient.CloseIdleConnections()
}
