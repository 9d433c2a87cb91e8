//go:build e2e && linux

package e2e

import (
	"testing"
	"time"
)

// lasting returns a fault's duration: short by default, or lengthy with -long.
func lasting(short, lengthy time.Duration) time.Duration {
	if *long {
		return lengthy
	}
	return short
}

// healsWithin is the deadline for a cluster to recover from a fault without any restart.
const healsWithin = 30 * time.Second

// heals clears all faults and checks that the cluster recovers within healsWithin.
func heals(t *testing.T, n *network) {
	t.Helper()
	dropped := n.heal()
	took := n.waitWhole()
	t.Logf("%d packets were dropped; the cluster was whole again after %s", dropped, took.Round(time.Millisecond))
	if took > healsWithin {
		t.Errorf("the cluster took %s to recover, want at most %s", took, healsWithin)
	}
}

// One node receives no gossip for ten seconds while clients update and delete sessions on the others. Its reads must
// stay within the staleness bound.
func TestChaosLostInvalidations(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	a, b, c := n.nodes[0], n.nodes[1], n.nodes[2]
	traffic := newTraffic(n, 20)
	warm := traffic.client("warm", c)
	for _, key := range traffic.living {
		warm.read(c, key, "session")
	}
	traffic.run(2, 20*time.Millisecond, "changes", (*client).writes, a)
	traffic.run(1, 200*time.Millisecond, "deletes", (*client).deletes, b)
	traffic.run(3, 10*time.Millisecond, "reads", (*client).reads, c)
	traffic.run(2, 20*time.Millisecond, "browser", (*client).writesAndReads, a, c)
	time.Sleep(time.Second)

	split([]*netNode{a, b}, []*netNode{c})
	begin := time.Now()
	t.Logf("the isolated node checked every read after %s", waitOutOfSync(t, c).Round(time.Millisecond))
	time.Sleep(10*time.Second - time.Since(begin))
	heals(t, n)
	time.Sleep(time.Second)
	traffic.finish()
	if failed := traffic.failures(); failed > 0 {
		t.Errorf("%d requests failed, although the clients reached all nodes and these reached the store", failed)
	}
	traffic.check()
}

// everywhere starts clients on all nodes that update, delete and read sessions at every consistency level.
func (tr *traffic) everywhere() {
	for _, n := range tr.network.nodes {
		tr.run(1, 40*time.Millisecond, "changes", (*client).writes, n)
		tr.run(2, 20*time.Millisecond, "reads", (*client).reads, n)
	}
	all := tr.network.nodes
	tr.run(1, 300*time.Millisecond, "deletes", (*client).deletes, all...)
	tr.run(2, 40*time.Millisecond, "browser", (*client).writesAndReads, all...)
}

// endure clears the fault once it has lasted the given time since begin, and then checks the recorded history. The
// fault affects only gossip, so no request may fail.
func (tr *traffic) endure(begin time.Time, lasts time.Duration) {
	tr.t.Helper()
	time.Sleep(lasts - time.Since(begin))
	heals(tr.t, tr.network)
	time.Sleep(time.Second)
	tr.finish()
	if failed := tr.failures(); failed > 0 {
		tr.t.Errorf("%d requests failed, although the clients reached all nodes and these reached the store", failed)
	}
	tr.check()
}

// Gossip is partitioned two nodes against three, until each side declares the other dead. Both sides still reach the
// store, and clients update the same sessions on both.
func TestChaosPartitionOfTwoAgainstThree(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 5)
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	time.Sleep(time.Second)

	begin := time.Now()
	split(n.nodes[:2], n.nodes[2:])
	t.Logf("all nodes checked every read after %s", waitOutOfSync(t, n.nodes...).Round(time.Millisecond))
	traffic.endure(begin, lasting(15*time.Second, 90*time.Second))
}

// An asymmetric partition drops packets from the first node to the second, but not in the other direction.
func TestChaosOneWayPartition(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	time.Sleep(time.Second)

	begin := time.Now()
	cut(n.nodes[0], n.nodes[1])
	t.Logf("the deaf node checked every read after %s", waitOutOfSync(t, n.nodes[1]).Round(time.Millisecond))
	traffic.endure(begin, lasting(10*time.Second, time.Minute))
}

// A firewall rule blocks gossip over UDP, but not over TCP.
func TestChaosDatagramsBlocked(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	time.Sleep(time.Second)

	begin := time.Now()
	n.blockDatagrams()
	traffic.endure(begin, lasting(10*time.Second, time.Minute))
}

// The network drops 20% of gossip packets while four clients write. All nodes must converge on the store's state.
func TestChaosPacketLoss(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 5)
	traffic := newTraffic(n, 30)
	n.lose(20)
	begin := time.Now()
	traffic.run(4, 20*time.Millisecond, "changes", (*client).writes, n.nodes...)
	traffic.run(5, 20*time.Millisecond, "reads", (*client).reads, n.nodes...)
	traffic.endure(begin, lasting(10*time.Second, time.Minute))
	asked, came := 0, 0
	for _, node := range n.nodes {
		asked += node.counter("klatch_bus_repairs_total", `step="requested"`)
		came += node.counter("klatch_bus_repairs_total", `step="done"`)
	}
	t.Logf("%d repairs were requested, %d batches arrived again", asked, came)
}
