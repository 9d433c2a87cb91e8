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
	within(t, time.Minute, func() string {
		if !slices.Contains(remote.ReadMembers(original.dir), original.peering.Address) {
			return "the original has not rejoined"
		}
		return ""
	})
	snapshot.wantRefusedAsCopy("whose original has another member and address by now")

	original.close()
	snapshot.wantRefusedAsCopy("whose original has stopped")
	snapshot.cluster.secrets = []secret.Secret{secret.New(), c.secrets[0]}
	snapshot.wantRefusedAsCopy("that still accepts the old secret")
}

// An operator starts a second node on a running node's directory. A marker there would keep the first from restarting.
func TestDirectoryInUseIsNotMarkedAsCopy(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	c := newCluster(t)
	first := c.start("n1 only", "n1")[0]
	first.put("a", "1")
	second := c.node("n1")
	second.dir = first.dir
	if err := second.tryOpen(); err == nil {
		t.Fatal("Open of a directory in use = nil, want an error")
	}
	first.close()
	first.open()
	first.want("a", "1")
}
