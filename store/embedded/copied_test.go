package embedded_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/embedded"
	"klatch/store/internal/remote"
)

// clone returns an unopened node with a copy of n's directory, a new address, and no seed in n's cluster.
func (n *testNode) clone(name string) *testNode {
	c := *n.cluster
	c.seeds = []string{"127.0.0.1:1"} // keeps c.node from bootstrapping
	clone := c.node(name)
	must(c.t, os.CopyFS(clone.dir, os.DirFS(n.dir)))
	must(c.t, os.RemoveAll(filepath.Join(clone.dir, secret.FileName))) // CopyFS makes it public; see writeSecret
	return clone
}

func (n *testNode) wantRefusedAsCopy(situation string) {
	t := n.cluster.t
	t.Helper()
	err := n.tryOpen()
	if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), "is a copy of the data of") {
		t.Fatalf("Open of a copy %s = %v, want a refusal", situation, err)
	}
}

// awaitSavedAddress waits until the node's directory lists it as a member.
func (n *testNode) awaitSavedAddress() {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		if !slices.Contains(remote.ReadMembers(n.dir), n.peering.Address) {
			return n.peering.Node + " has not saved its address"
		}
		return ""
	})
}

func TestCopyStaysOut(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	original := c.start(allThree, "n1", "n2", "n3")[2]
	original.put("a", "1")
	original.close()
	snapshot := original.clone("n3")
	original.open()
	original.want("a", "1")

	snapshot.clone("drill3").wantRefusedAsCopy("with another name")
	snapshot.clone("n2").wantRefusedAsCopy("with the name of another member")
	for _, path := range []string{"members", "etcd/member/wal", "etcd/member/snap/db"} {
		partial := snapshot.clone("n3")
		must(t, os.RemoveAll(filepath.Join(partial.dir, path)))
		partial.wantRefusedAsCopy("without " + path)
	}
	joining := snapshot.clone("n3")
	joining.cluster.seeds = c.seeds
	joining.wantRefusedAsCopy("with the original's seeds")

	original.close()
	must(t, os.RemoveAll(original.dir))
	original.move()
	original.open()
	original.awaitSavedAddress()
	snapshot.wantRefusedAsCopy("whose original has another member and address by now")

	original.close()
	snapshot.wantRefusedAsCopy("whose original has stopped")
	snapshot.cluster.secrets = []secret.Secret{secret.New(), c.secrets[0]}
	snapshot.wantRefusedAsCopy("that still accepts the old secret")
}

// A node starts at a new address while its previous process still has the directory.
func TestMovedNodeWaitsForItsDirectory(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	first := c.start("n1 only", "n1")[0]
	first.put("a", "1")
	first.awaitSavedAddress()
	second := c.node("n1")
	second.dir = first.dir
	second.open()
	if err := second.tryPut("a", "2"); !errors.Is(err, store.ErrUnavailable) {
		t.Fatalf("Put while the directory is in use = %v, want ErrUnavailable", err)
	}
	first.close()
	second.want("a", "1")
	second.close()
	first.open() // fails if the directory was marked
}

func TestMistakenNameDoesNotMarkDirectory(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	n := newCluster(t).start(allThree, "n1", "n2", "n3")[2]
	n.put("a", "1")
	for _, name := range []string{"n2", "n2", "n3"} { // the second start finds the mistaken name in the data
		n.close()
		n.move()
		n.peering.Node = name
		n.open()
	}
	n.want("a", "1")

	n.close()
	must(t, os.RemoveAll(filepath.Join(n.dir, "etcd/member/wal")))
	n.peering.Node = "n2"
	n.wantRefusedAsCopy("that only its name identifies")
	n.peering.Node = "n3"
	n.open()
	n.want("a", "1")
}

// Recovery gives a copy a new member ID, and a store for which the original's cluster would abandon its own.
func TestRecoveredCopyStaysOut(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	original := c.start("n1 only", "n1")[0]
	original.put("a", "1")
	original.awaitSavedAddress()
	original.close()
	recovered := original.clone("drill")
	recovered.recover()
	original.open()
	original.awaitPut("a", "2")

	recovered.clone("drill").wantRefusedAsCopy("that was recovered")
	joining := recovered.clone("drill")
	joining.cluster.seeds = c.seeds
	joining.wantRefusedAsCopy("that was recovered, with the original's seeds")
	original.want("a", "2")

	original.close()
	recovered.open()
	recovered.want("a", "1")
}

// tryCommand opens the store as a CLI command does.
func (n *testNode) tryCommand() error {
	t := n.cluster.t
	n.writeSecret()
	connector, err := store.Parse("cluster:" + n.dir)
	must(t, err)
	conn, err := connector.Open(t.Context(), store.OpenOptions{Logger: logger(t, "command")})
	if err != nil {
		return err
	}
	return conn.Close()
}

func TestCommandRefusesUnmarkedCopy(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	_, original := pair(t)
	original.close()
	must(t, original.tryCommand())
	snapshot := original.clone("n2")
	original.open()
	original.want("a", "1")
	must(t, original.tryCommand())

	err := snapshot.tryCommand()
	if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), "is a copy of the data of n2") {
		t.Fatalf("Open of a copy by a command = %v, want a refusal", err)
	}
	must(t, os.RemoveAll(filepath.Join(snapshot.dir, remote.MemberName)))
	must(t, snapshot.tryCommand())
}
