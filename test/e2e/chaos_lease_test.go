//go:build e2e && linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The lease holder is killed while two other nodes wait for the lease. The waiters are partitioned from each other, so
// the store alone decides which one gets it.
func TestChaosLeaseTakeoverWithPartitionedWaiters(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3, "--session.locking", "exclusive")
	a, b, c := n.nodes[0], n.nodes[1], n.nodes[2]
	outlive(t, a.node, nodes{b.node, c.node}, func() { split([]*netNode{b}, []*netNode{c}) })
	n.heal()
	a.incarnation()
	n.waitWhole()
}

// The lease holder is frozen and another node takes over. The old holder resumes behind a partition, unaware of the
// newer writes.
func TestChaosFrozenLeaseHolderResumesPartitioned(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3, "--session.mode", "sticky", "--session.locking", "exclusive")
	a, b, c := n.nodes[0], n.nodes[1], n.nodes[2]
	failOverAndBack(t, a.node, b.node, func() { split([]*netNode{a}, []*netNode{b, c}) })
	heals(t, n)
}

// A lease must never have two holders, whether a node is isolated or the network is healthy.
func TestChaosLeaseNeverHasTwoHolders(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"non-sticky", "sticky"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			isolate(t, startNetwork(t, 3, "--session.locking", "exclusive", "--session.mode", mode))
		})
	}
}

// isolate partitions the last node while clients on all nodes increment counters under leases.
func isolate(t *testing.T, n *network) {
	t.Helper()
	path, created := n.nodes[0].create(`{"n":0,"m":0}`)
	total := map[string]*atomic.Int64{"n": {}, "m": {}} // successful increments per attribute
	var counted, refused [3]atomic.Int64                // per node, since the last report
	var holding sync.Mutex                              // held by the current lease holder
	stop := make(chan struct{})
	var running sync.WaitGroup
	client := func(node int, attribute string, increment func(*netNode) error) {
		running.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				switch err := increment(n.nodes[node]); {
				case err == nil:
					counted[node].Add(1)
					total[attribute].Add(1)
				case errors.Is(err, errLocked):
					refused[node].Add(1)
				default:
					t.Error(err)
				}
			}
		})
	}
	for i := range n.nodes {
		client(i, "n", func(n *netNode) error {
			lease, err := n.acquire(path, `{"wait":"10s"}`)
			if err != nil {
				return err
			}
			if !holding.TryLock() {
				return fmt.Errorf("%s got a lease that another client has", n.name)
			}
			time.Sleep(time.Millisecond)
			holding.Unlock()
			got, err := request(t.Context(), http.MethodPatch, "http://"+n.api+path+"?release",
				fmt.Sprintf(`{"n":%d}`, lease.n+1), lease.header)
			if err != nil || got.status != http.StatusOK {
				return fmt.Errorf("saving through %s: %d %s, %v", n.name, got.status, got.body, err)
			}
			return nil
		})
		client(i, "m", func(n *netNode) error {
			got, err := request(t.Context(), http.MethodPut, "http://"+n.app+"/app?name=m&add=1", "",
				"Cookie: klatch="+created.session.Secret)
			switch {
			case err == nil && got.status == http.StatusLocked:
				return errLocked
			case err != nil || got.status != http.StatusOK:
				return fmt.Errorf("through %s: %d %s, %v", n.name, got.status, got.body, err)
			}
			return nil
		})
	}
	report := func(when string) {
		t.Logf("%s: counted on each node %d, %d and %d; refused %d, %d and %d",
			when, counted[0].Swap(0), counted[1].Swap(0), counted[2].Swap(0),
			refused[0].Swap(0), refused[1].Swap(0), refused[2].Swap(0))
	}
	time.Sleep(2 * time.Second)
	report("whole")
	split(n.nodes[:2], n.nodes[2:])
	time.Sleep(lasting(10*time.Second, time.Minute))
	report("isolated")
	heals(t, n)
	time.Sleep(2 * time.Second)
	close(stop)
	running.Wait()
	report("whole again")
	for _, n := range n.nodes {
		nodes{n.node}.expectAttribute(path, "n", fmt.Sprint(total["n"].Load()))
		nodes{n.node}.expectAttribute(path, "m", fmt.Sprint(total["m"].Load()))
	}
}
