package embedded_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// has reports whether any file of the node's member matches pattern.
func (n *testNode) has(pattern string) bool {
	found, err := filepath.Glob(filepath.Join(n.dir, "etcd", "member", pattern))
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return len(found) > 0
}

// ageBriefly writes small records until the node has a snapshot.
func (n *testNode) ageBriefly() {
	for !n.has("snap/*.snap") {
		for i := range 100 {
			n.awaitPut(fmt.Sprint("filler", i), strings.Repeat("x", 100))
		}
	}
}

// age makes etcd take a snapshot and purge the first WAL segment of the node. The segments have their production size,
// 64 MB, and a member keeps two of them.
func (n *testNode) age() {
	t := n.cluster.t
	t.Helper()
	for large := strings.Repeat("x", 500_000); !n.has("wal/0000000000000002-*.wal"); {
		n.awaitPut("large", large)
	}
	n.ageBriefly()
	within(t, 3*time.Minute, func() string {
		if n.has("wal/0000000000000000-*.wal") {
			return "the first WAL segment exists, want it purged"
		}
		return ""
	})
}

// Each step reads a stopped member's files, which look different once the head of the log has been purged.
func TestStoreRestartsAfterWALPurge(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	n1 := c.node("n1")
	n1.open()
	n1.age()
	n1.awaitPut("a", "aged")

	t.Log("restart of a single node")
	n1.close()
	n1.open()
	n1.want("a", "aged")

	t.Log("two nodes join from a snapshot, then a rolling restart")
	nodes := []*testNode{n1, c.node("n2"), c.node("n3")}
	nodes[1].open()
	nodes[2].open()
	for _, n := range nodes {
		n.awaitText(allThree)
	}
	for _, n := range nodes {
		n.close()
		n.open()
		n.awaitText(allThree)
		n.want("a", "aged")
	}

	t.Log("full stop, and a start at new addresses")
	for _, step := range []func(*testNode){(*testNode).close, (*testNode).move, (*testNode).open} {
		for _, n := range nodes {
			step(n)
		}
	}
	for _, n := range nodes {
		n.awaitText(allThree)
		n.want("a", "aged")
	}

	t.Log("recovery from the aged node")
	n1.put("a", "last")
	for _, n := range nodes {
		n.close()
	}
	n1.recover()
	for _, n := range nodes {
		n.open()
	}
	for _, n := range nodes {
		n.awaitValue("a", "last")
	}
}

// The leader sends a snapshot to a member's listed address, not over the stream that the member has opened.
func TestMemberAtANewAddressCatchesUpFromASnapshot(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	n1, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
	for _, n := range []*testNode{n1, n2, n3} {
		n.open()
	}
	n1.awaitText(allThree)
	n3.close()
	for i := range 1300 { // more than the snapshot interval and the entries kept after it
		n1.awaitPut("a", fmt.Sprint(i))
	}
	n3.move()
	n3.open()
	n3.awaitValue("a", "1299")
	n1.awaitText(allThree)
}
