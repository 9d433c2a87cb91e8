package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
)

const allFour = "The data is on n1, n2, n3 and n4; any one of them may fail."

// start opens the named nodes, and waits until the first one's description of the store contains text.
func (c *testCluster) start(text string, names ...string) []*testNode {
	c.t.Helper()
	var nodes []*testNode
	for _, name := range names {
		nodes = append(nodes, c.node(name))
	}
	for _, n := range nodes {
		n.open()
	}
	nodes[0].awaitText(text)
	return nodes
}

func TestNodeRejoinsAfterLosingDirectory(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	for i, n := range nodes {
		nodes[0].put("a", strconv.Itoa(i))
		n.close()
		if err := os.RemoveAll(n.dir); err != nil {
			t.Fatal(err)
		}
		n.open()
		n.want("a", strconv.Itoa(i))
		n.awaitVoter() // the others may not yet know that it lost its data
	}
}

// awaitVoter waits until the node is one of three voters.
func (n *testNode) awaitVoter() {
	n.cluster.t.Helper()
	within(n.cluster.t, 3*time.Minute, func() string {
		if measured, here := n.measure(); !here || measured.Voters != 3 {
			return fmt.Sprintf("%s is not a voter yet: %t, %+v", n.peering.Node, here, measured)
		}
		return ""
	})
}

// An operator copies the whole directory instead of just the secret.
func TestClonedDataDoesNotDuplicateVoter(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	first, second, third := c.node("n1"), c.node("n2"), c.node("n3")
	first.open()
	first.put("a", "1")
	first.close()
	for _, n := range []*testNode{second, third} {
		if err := os.CopyFS(n.dir, os.DirFS(first.dir)); err != nil {
			t.Fatal(err)
		}
	}
	first.open()
	second.open()
	second.awaitText("The data is on n1 and n2. If n1 fails")
	third.open()
	for _, n := range []*testNode{first, second, third} {
		n.awaitText(allThree)
		n.want("a", "1")
	}
}

func TestSpareReplacesLostVoter(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	c.replaceAfter = 3 * time.Second
	nodes := c.start(allThree, "n1", "n2", "n3")
	lost, spare := nodes[1], c.start(allFour, "n4")[0]
	spare.put("a", "1")

	lost.close()
	nodes[0].awaitText("n2 is unreachable")
	for _, n := range []*testNode{nodes[0], nodes[2], spare} {
		n.awaitText("The data is on n1, n3 and n4; any one of them may fail.")
		n.want("a", "1")
	}

	// The old voter comes back with its old data, and becomes a spare.
	spare.put("a", "2")
	lost.open()
	lost.awaitText(allFour)
	lost.want("a", "2")
}

func TestClusterShrinksAndGrowsUnderLoad(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	c.voters, c.replaceAfter = 5, 2*time.Second
	nodes := c.start("The data is on n1, n2, n3, n4 and n5; any 2 of them may fail.", "n1", "n2", "n3", "n4", "n5")
	stop := nodes[0].keepWriting()
	nodes[3].close()
	nodes[4].close()
	nodes[0].awaitText(allThree)
	nodes[3].open()
	nodes[4].open()
	nodes[4].awaitText("The data is on n1, n2, n3, n4 and n5; any 2 of them may fail.")
	stop()
}

// keepWriting writes an increasing counter through the node until stop is called. stop checks that no acknowledged
// write was lost.
func (n *testNode) keepWriting() (stop func()) {
	t := n.cluster.t
	ctx, key := t.Context(), proto.NewKey("t", proto.KindDocument, "counter of "+n.peering.Node)
	done, writing := make(chan struct{}), sync.WaitGroup{}
	var written, failed int
	var longest time.Duration
	writing.Go(func() {
		last := time.Now()
		for i := 1; ; i++ {
			select {
			case <-done:
				return
			case <-time.After(10 * time.Millisecond): // without a pause, members in parallel tests miss heartbeats
			}
			if _, err := n.Put(ctx, key, []byte(strconv.Itoa(i)), store.PutOptions{TTL: store.Forever}); err != nil {
				failed++
				continue
			}
			written = i
			longest, last = max(longest, time.Since(last)), time.Now()
		}
	})
	end := sync.OnceFunc(func() {
		close(done)
		writing.Wait()
	})
	t.Cleanup(end) // before the node is closed
	return func() {
		end()
		found, err := n.Get(ctx, key)
		if err != nil {
			t.Fatal(err)
		}
		if value, _ := strconv.Atoi(string(found.Value)); value < written {
			t.Errorf("the store has %d, but %d was acknowledged", value, written)
		}
		t.Logf("%d writes, %d failed, the longest pause was %v", written, failed, longest)
	}
}

func TestCommandUsesRunningNodes(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	nodes[0].put("a", "1")
	command := nodes[1].command()
	if found, err := command.Get(t.Context(), proto.NewKey("t", proto.KindDocument, "a")); err != nil ||
		string(found.Value) != "1" {
		t.Errorf("Get = %q, %v, want 1", found.Value, err)
	}
	if err := command.Close(); err != nil {
		t.Error(err)
	}
}

// command opens the node's store like a CLI command on the same machine.
func (n *testNode) command() store.Conn {
	n.cluster.t.Helper()
	if err := os.WriteFile(filepath.Join(n.dir, secret.FileName), []byte(n.cluster.secrets[0].Encode()),
		0o600); err != nil {
		n.cluster.t.Fatal(err)
	}
	connector, err := store.Parse("cluster:" + n.dir)
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	opened, err := connector.Open(n.cluster.t.Context(), store.OpenOptions{Logger: zap.NewNop()})
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	return opened
}

func TestRemoveMemberPromotesSpareImmediately(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	nodes := append(c.start(allThree, "n1", "n2", "n3"), c.start(allFour, "n4")...)
	nodes[1].close()
	remover := nodes[3].Conn.(store.Peered)
	if removed, err := remover.RemoveMember(t.Context(), "n1"); removed || err != nil {
		t.Errorf("RemoveMember(live node) = %v, %v, want false, nil", removed, err)
	}
	if removed, err := remover.RemoveMember(t.Context(), "n2"); !removed || err != nil {
		t.Fatalf("RemoveMember(stopped node) = %v, %v, want true, nil", removed, err)
	}
	nodes[0].awaitText("The data is on n1, n3 and n4; any one of them may fail.")
}

func TestVotersShrinkAfterSettingLowered(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	c := newCluster(t)
	c.voters = 5
	nodes := c.start("The data is on n1, n2, n3, n4 and n5; any 2 of them may fail.", "n1", "n2", "n3", "n4", "n5")
	stop := nodes[0].keepWriting()
	for _, n := range nodes[1:] { // rolling restart, while the first node keeps writing
		n.close()
		n.peering.Voters = 3
		n.open()
		n.awaitText("any")
	}
	stop()
	nodes[0].close()
	nodes[0].peering.Voters = 3
	nodes[0].open()
	for _, n := range nodes {
		n.awaitText("; any one of them may fail.")
	}
}
