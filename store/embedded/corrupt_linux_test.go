package embedded_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/internal/testkit/disktest"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
)

// corruption is one way to corrupt one kind of file.
type corruption struct{ kind, way string }

// fileKinds maps each kind of file to its glob pattern. The WAL head is the first match, and the tail is the last.
var fileKinds = map[string]string{
	"database": "etcd/member/snap/db", "WAL head": "etcd/member/wal/*.wal", "WAL tail": "etcd/member/wal/*.wal",
	"snapshots": "etcd/member/snap/*.snap", "notes": "members", "TLS": "tls/*",
}

// corruptions returns every combination of file kind and corruption. Each takes seconds, so it returns a fixed sample
// unless KLATCH_ALL_CORRUPTIONS is set. TestInspectSurvivesCorruption covers the parsers with many more cases.
func corruptions() []corruption {
	all := []corruption{{"directory", "older"}, {"database", "flipped key"}, {"database", "flipped value"}}
	for _, kind := range slices.Sorted(maps.Keys(fileKinds)) {
		for _, way := range []string{"truncated", "emptied", "zeroed block", "flipped bits", "deleted", "older"} {
			c := corruption{kind, way}
			sample := []corruption{{"database", "truncated"}, {"WAL tail", "deleted"}, {"notes", "flipped bits"}}
			if os.Getenv("KLATCH_ALL_CORRUPTIONS") != "" || slices.Contains(sample, c) {
				all = append(all, c)
			}
		}
	}
	return all
}

// apply corrupts the directory of a closed node. older is an earlier copy of it.
func (c corruption) apply(t *testing.T, dir, older string) {
	t.Helper()
	if c.kind == "directory" {
		must(t, os.RemoveAll(dir))
		must(t, os.CopyFS(dir, os.DirFS(older)))
		return
	}
	paths, _ := filepath.Glob(filepath.Join(dir, fileKinds[c.kind]))
	if len(paths) == 0 {
		t.Fatalf("%s has no file of the kind %s", dir, c.kind)
	}
	switch c.kind {
	case "WAL head":
		paths = paths[:1]
	case "WAL tail":
		paths = paths[len(paths)-1:]
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(t, err)
		switch c.way {
		case "older":
			if data, err = os.ReadFile(older + strings.TrimPrefix(path, dir)); err == nil {
				break
			}
			fallthrough // the file did not exist yet
		case "deleted":
			must(t, os.Remove(path))
			continue
		case "flipped key": // the record was written once, so only another member can detect it
			data = bytes.ReplaceAll(data, []byte("canary"), []byte("canarx"))
		case "flipped value":
			data = bytes.ReplaceAll(data, []byte("yellow"), []byte("yellov"))
		default:
			data = embedded.Corrupt(data, c.way, rand.New(rand.NewPCG(uint64(len(data)), 0)))
		}
		must(t, os.WriteFile(path, data, 0o600))
	}
}

// inChild runs a test in a subprocess with small WAL segments, because a failed member leaks its goroutines.
func inChild(t *testing.T, test func(t *testing.T)) {
	disktest.Run(t, func(t *testing.T, _ string) {
		wal.SegmentSizeBytes = 64 << 10
		test(t)
		exitIfPassed(t)
	})
}

// copyStopped stops the node, copies its directory and restarts it. It returns the copy.
func (n *testNode) copyStopped() string {
	older := n.cluster.t.TempDir()
	n.close()
	must(n.cluster.t, os.CopyFS(older, os.DirFS(n.dir)))
	n.open()
	return older
}

// awaitMember waits until the node serves from its own data, and reports no failure.
func (n *testNode) awaitMember() {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		if _, here := n.measure(); !here || n.peering.Problems.Has(health.MemberFailed) {
			return fmt.Sprintf("%s is not a member: %+v", n.peering.Node, n.peering.Problems.Now())
		}
		return ""
	})
}

func (n *testNode) awaitCorrupt(want string) {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		got := fmt.Sprint(n.peering.Problems.Now())
		if !strings.Contains(got, want) || !strings.Contains(got, "klatch store recover "+n.dir) {
			return fmt.Sprintf("problems of %s = %s, want %q and the command", n.peering.Node, got, want)
		}
		return ""
	})
}

// checksums returns the checksum of each file in a directory.
func checksums(t *testing.T, dir string) map[string]uint32 {
	sums := map[string]uint32{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		sums[path] = crc32.ChecksumIEEE(data)
		return err
	}))
	return sums
}

func TestNodeWithCorruptDataRejoins(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	inChild(t, func(t *testing.T) {
		nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
		n1, victim := nodes[0], nodes[2]
		n1.awaitPut("canary", "yellow")
		n1.ageBriefly()
		for _, c := range corruptions() {
			t.Log(c)
			if c.kind == "snapshots" {
				victim.ageBriefly()
			}
			older := ""
			if c.way == "older" {
				older = victim.copyStopped()
				victim.awaitMember()
			}
			n1.awaitPut("case", fmt.Sprint(c))
			victim.want("case", fmt.Sprint(c))
			victim.close()
			c.apply(t, victim.dir, older)
			victim.open()
			for range 2 { // first while it recovers, then from its own data
				victim.want("canary", "yellow")
				victim.want("case", fmt.Sprint(c))
				victim.awaitMember()
			}
			victim.awaitVoter()
			victim.awaitText(allThree)
		}
		if old, _ := filepath.Glob(filepath.Join(victim.dir, "etcd.old*")); len(old) == 0 || len(old) > 5 {
			t.Errorf("copies moved aside = %v, want 1 to 5", old)
		}
	})
}

// n2 is down during a write, and n3 loses it in a rollback. Together they would elect a leader that lacks the write.
func TestRolledBackVoterDoesNotVote(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	inChild(t, func(t *testing.T) {
		c := newCluster(t)
		nodes := c.start(allThree, "n1", "n2", "n3")
		n1, n2, n3 := nodes[0], nodes[1], nodes[2]
		older := n3.copyStopped()
		n3.awaitVoter()
		n2.close()
		n1.awaitPut("a", "acknowledged")
		n3.want("a", "acknowledged")
		witness := c.node("app")
		witness.openClient(n1.peering.Address)
		within(t, time.Minute, func() string {
			seen := witness.Conn.(interface{ Seen() map[uint64]uint64 }).Seen()
			if got := slices.DeleteFunc(slices.Collect(maps.Values(seen)),
				func(i uint64) bool { return i == 0 }); len(got) < 2 {
				return fmt.Sprintf("the client has seen %v, want the progress of n1 and n3", seen)
			}
			return ""
		})
		n3.close()
		n1.close()

		t.Log("n1 is down, but another node has seen how far n3 was")
		corruption{"directory", "older"}.apply(t, n3.dir, older)
		n2.open()
		n3.open()
		n3.awaitCorrupt("rolled back")

		t.Log("all nodes restart, so no node remembers")
		for _, n := range []*testNode{witness, n2, n3} {
			n.close()
		}
		var opening sync.WaitGroup
		for _, n := range nodes {
			n.peering.Problems.Set(health.MemberFailed, "")
			n.peering.Listener = listen(t, n.peering.Address)
		}
		for _, n := range nodes {
			opening.Go(n.open)
		}
		opening.Wait()
		for _, n := range nodes {
			n.want("a", "acknowledged")
		}
	})
}

// Without a quorum elsewhere, the node leaves its files alone, and the commands that it suggests work.
func TestLastNodeKeepsCorruptData(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	inChild(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.node("n1")
		c.seeds = nil
		n.open()
		n.put("a", "1")
		refuse := func(c corruption) {
			t.Helper()
			n.close()
			c.apply(t, n.dir, "")
			want := checksums(t, filepath.Join(n.dir, "etcd"))
			n.open()
			n.awaitCorrupt("is corrupt")
			n.close()
			if got := checksums(t, filepath.Join(n.dir, "etcd")); !maps.Equal(got, want) {
				t.Fatalf("%v: files = %v, want them unchanged: %v", c, got, want)
			}
			n.peering.Problems.Set(health.MemberFailed, "")
		}

		refuse(corruption{"WAL tail", "deleted"})
		n.recover()
		n.open()
		n.want("a", "1")
		n.awaitText("The data is on n1 only")

		refuse(corruption{"database", "truncated"})
		_, err := embedded.PlanRecovery(t.Context(), n.dir, "")
		if want := "klatch store recover --empty " + n.dir; err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("PlanRecovery = %v, want an error that names %s", err, want)
		}
		want := checksums(t, filepath.Join(n.dir, "etcd"))
		old, err := embedded.RecoverEmpty(t.Context(), n.dir, "")
		if err != nil || !maps.Equal(checksums(t, old), want) {
			t.Fatalf("RecoverEmpty = %s, %v, want the unchanged files there", old, err)
		}
		n.open()
		absent := store.PutOptions{CAS: store.Absent, TTL: store.Forever}
		within(t, time.Minute, func() string {
			if _, err := n.Put(t.Context(), proto.NewKey("t", proto.KindDocument, "a"), nil, absent); err != nil {
				return fmt.Sprintf("Put into the empty store = %v, want nil", err)
			}
			return ""
		})
		n.close()
		if _, err := embedded.RecoverEmpty(t.Context(), n.dir, ""); err == nil {
			t.Error("RecoverEmpty of intact data = nil, want an error")
		}
	})
}

// If no check catches the corruption first, raft panics in one of its own goroutines.
func TestNodeRejoinsAfterRaftPanic(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	inChild(t, func(t *testing.T) {
		nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
		n1, n3 := nodes[0], nodes[2]
		n1.awaitPut("a", "1")
		n3.awaitVoter()
		within(t, time.Minute, func() string {
			if embedded.CommitBeyondLog(t.Context(), n3.Conn); !n3.peering.Problems.Has(health.MemberFailed) {
				if _, err := os.Stat(filepath.Join(n3.dir, "etcd.old")); err != nil {
					return "the member has not failed"
				}
			}
			return ""
		})
		n3.awaitMember()
		n3.awaitVoter()
		n3.want("a", "1")
		if _, err := os.Stat(filepath.Join(n3.dir, "etcd.old", "member", "snap", "db")); err != nil {
			t.Errorf("the old data: %v, want it moved aside", err)
		}
	})
}
