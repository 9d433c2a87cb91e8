//go:build e2e && linux

package e2e

import (
	"testing"
	"time"
)

// lasting returns how long a fault lasts: short by default, lengthy with the flag -long.
func lasting(short, lengthy time.Duration) time.Duration {
	if *long {
		return lengthy
	}
	return short
}

// healsWithin is the time within which a cluster must recover after a fault. The test restarts no node.
const healsWithin = 30 * time.Second

// heals ends all faults and waits until the cluster has recovered. It fails the test if this takes longer than
// healsWithin.
func heals(t *testing.T, n *network) {
	t.Helper()
	dropped := n.heal()
	took := n.waitWhole()
	t.Logf("%d packets were dropped; the cluster was whole again after %s", dropped, took.Round(time.Millisecond))
	if took > healsWithin {
		t.Errorf("the cluster took %s to recover, want at most %s", took, healsWithin)
	}
}

// One node gets no gossip for ten seconds. Meanwhile, clients change and delete sessions on the other nodes. The
// isolated node must not return copies that are too old.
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
	t.Logf("the isolated node checked every read after %s", waitDistrust(t, c).Round(time.Millisecond))
	time.Sleep(10*time.Second - time.Since(begin))
	heals(t, n)
	time.Sleep(time.Second)
	traffic.finish()
	if failed := traffic.failures(); failed > 0 {
		t.Errorf("%d requests failed, although the clients reached all nodes and these reached the store", failed)
	}
	traffic.check()
}

// everywhere starts clients on all nodes. They change, delete and read sessions, with all consistency levels.
func (tr *traffic) everywhere() {
	for _, n := range tr.network.nodes {
		tr.run(1, 40*time.Millisecond, "changes", (*client).writes, n)
		tr.run(2, 20*time.Millisecond, "reads", (*client).reads, n)
	}
	all := tr.network.nodes
	tr.run(1, 300*time.Millisecond, "deletes", (*client).deletes, all...)
	tr.run(2, 40*time.Millisecond, "browser", (*client).writesAndReads, all...)
}

// endure waits until the fault has lasted for the given time since begin. Then it ends the fault and checks all
// recorded responses. No request may fail, because the fault affects only gossip.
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

// A network fault stops all gossip between two nodes and the other three. It lasts until each side considers the other
// side dead. Both sides still reach the store, so clients change the same sessions on both sides.
func TestChaosPartitionOfTwoAgainstThree(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 5)
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	time.Sleep(time.Second)

	begin := time.Now()
	split(n.nodes[:2], n.nodes[2:])
	t.Logf("all nodes checked every read after %s", waitDistrust(t, n.nodes...).Round(time.Millisecond))
	traffic.endure(begin, lasting(15*time.Second, 90*time.Second))
}

// The network fails in one direction: the second node gets no packets from the first. The first node still gets packets
// from the second.
func TestChaosOneWayPartition(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	traffic := newTraffic(n, 30)
	traffic.everywhere()
	time.Sleep(time.Second)

	begin := time.Now()
	cut(n.nodes[0], n.nodes[1])
	t.Logf("the deaf node checked every read after %s", waitDistrust(t, n.nodes[1]).Round(time.Millisecond))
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

// The network loses a fifth of all gossip packets while four clients write. At the end, all nodes must return the same
// sessions as the store.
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
