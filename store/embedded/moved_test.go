package embedded_test

import (
	"testing"

	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// Docker gives a container the lowest free address, so nodes often come back with each other's addresses.
func TestNodesSwapAddresses(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	nodes[0].put("a", "1")
	a, b := nodes[1], nodes[2]
	a.close()
	b.close()
	a.peering.Address, b.peering.Address = b.peering.Address, a.peering.Address
	a.open()
	b.open()
	for _, n := range nodes {
		n.awaitText(allThree)
		n.want("a", "1")
	}
	nodes[0].close()
	a.awaitPut("a", "2") // a quorum requires the two to reach each other
}

// A sole member is ready before it has saved its new address, so the command starts out with the old one.
func TestCommandFindsAMemberThatHasJustMoved(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	n := newCluster(t).start("n1 only", "n1")[0]
	n.close()
	n.move()
	n.open()
	if err := n.command().Close(); err != nil {
		t.Error(err)
	}
}

// The members' logs have the entries of the first move, which etcd replays at each start.
func TestMajorityRestartsAfterMovingAgain(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	for _, n := range nodes {
		n.close()
		n.move()
		n.open()
		for _, other := range nodes {
			other.awaitText(allThree)
		}
		n.awaitPut("a", n.peering.Node)
	}
	for _, n := range nodes {
		n.close()
		n.move()
	}
	for _, n := range nodes[1:] {
		n.open()
	}
	nodes[1].want("a", "n3")
	nodes[2].awaitPut("a", "moved")
}
