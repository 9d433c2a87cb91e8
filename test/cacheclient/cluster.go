package cacheclient

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
)

// WithRole waits until one of the nodes is the "leader", the "backup" or a plain "member", and returns it.
func WithRole(t testing.TB, nodes testcluster.Cluster, role string) *testcluster.Node {
	t.Helper()
	var index int
	testcluster.Eventually(t, func() error {
		index = slices.IndexFunc(nodes, func(n *testcluster.Node) bool {
			return n.Metric("klatch_application_cache_role", fmt.Sprintf("role=%q", role)) == 1
		})
		if index < 0 {
			return fmt.Errorf("no node is the cache's %s", role)
		}
		return nil
	})
	return nodes[index]
}

// WaitForBackup waits until two of the nodes hold the written values.
func WaitForBackup(t testing.TB, nodes testcluster.Cluster) {
	t.Helper()
	testcluster.Eventually(t, func() error {
		WithRole(t, nodes, "backup")
		if got := WithRole(t, nodes, "leader").Metric("klatch_application_cache_copies"); got != 2 {
			return fmt.Errorf("%.0f nodes hold the written values, want 2", got)
		}
		return nil
	})
}

// Without returns the other nodes.
func Without(nodes testcluster.Cluster, excluded *testcluster.Node) testcluster.Cluster {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *testcluster.Node) bool { return n == excluded })
}

// Writers are three clients that write during faults. Each sets a new key, invalidates another, and reads an earlier
// one, about 40 times a second. The zero value is ready for use.
type Writers struct {
	counts [3]int // of each client's acknowledged sets
}

// Written returns the values whose sets have been acknowledged.
func (w *Writers) Written() (all []Values) {
	for client := range w.counts {
		all = append(all, w.writtenBy(client))
	}
	return all
}

func (w *Writers) writtenBy(client int) Values {
	return Values{First: (client + 1) * 100_000_000, Count: w.counts[client], Size: 100}
}

// While calls the nodes until step returns, and returns the time of the slowest write. A miss fails the test.
func (w *Writers) While(t testing.TB, nodes testcluster.Cluster, step func()) (slowest time.Duration) {
	t.Helper()
	clients := NewGroup(t, nodes, len(w.counts))
	var writes, reads loadgen.Recorder
	timed := func(write func(Values) error, v Values) error {
		began := time.Now()
		err := write(v)
		writes.Add(time.Since(began), err)
		return err
	}
	loadgen.Workload{Clients: len(clients), Pause: 20 * time.Millisecond, Do: func(client, _ int) {
		c, v := clients[client], w.writtenBy(client)
		if timed(c.Set, Values{First: v.First + v.Count, Count: 1, Size: v.Size}) != nil {
			return
		}
		w.counts[client]++
		if timed(c.Invalidate, Values{First: v.First - 1, Count: 1}) != nil {
			return
		}
		earlier := Values{First: v.First + v.Count/2, Count: 1, Size: v.Size}
		hits, err := c.Hits(earlier)
		if err == nil && hits == 0 {
			err = fmt.Errorf("%s: missed %+v", time.Now().Format(time.StampMilli), earlier)
		}
		reads.Add(0, err)
	}}.While(t.Context(), step)
	for _, stats := range []loadgen.Stats{writes.Stats(), reads.Stats()} {
		if stats.Errors > 0 {
			t.Errorf("%d calls failed, want none: %q", stats.Errors, stats.Samples)
		}
	}
	return time.Duration(writes.Stats().Max * float64(time.Millisecond))
}
