package embedded_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"klatch/internal/platform/disk"
	"klatch/internal/telemetry/health"
	"klatch/internal/testkit"
	"klatch/internal/testkit/disktest"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
)

// mount mounts a tmpfs of the given size on dir.
func mount(t *testing.T, dir, size string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
}

// mountSmallDisk mounts a small disk on dir and bootstraps the cluster on n.
func (n *testNode) mountSmallDisk(t *testing.T, dir string) {
	t.Helper()
	mount(t, dir, "700m")
	if _, err := embedded.Bootstrap(n.dir, ""); err != nil {
		t.Fatal(err)
	}
}

// leave shrinks the disk so that only free bytes remain. release restores its size.
func leave(t *testing.T, dir string, free int64) (release func()) {
	t.Helper()
	resize := func(size int64) error {
		return syscall.Mount("none", dir, "", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", size))
	}
	var space disk.Space
	within(t, time.Minute, func() string { // the remount fails if a file has just outgrown the size
		var err error
		if space, err = disk.SpaceAt(dir); err != nil {
			t.Fatal(err)
		}
		if err := resize(space.Total - space.Free + free); err != nil {
			return err.Error()
		}
		return ""
	})
	return func() {
		if err := resize(space.Total); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFullDiskFailsOver(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		c := newCluster(t)
		n1, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
		n1.mountSmallDisk(t, n1.dir)
		all := []*testNode{n1, n2, n3}
		for _, n := range all {
			n.open()
		}
		for _, n := range all {
			n.awaitText(allThree)
		}

		filled, longest := make(chan bool), make(chan time.Duration)
		go func() {
			slowest := time.Duration(0)
			for i := 0; ; i++ {
				select {
				case <-filled:
					longest <- slowest
					return
				default:
				}
				began := time.Now()
				_, err := n1.Put(t.Context(), proto.NewKey("t", proto.KindDocument, "b"), []byte(fmt.Sprint(i)),
					store.PutOptions{TTL: store.Forever})
				if err != nil {
					t.Errorf("Put failed after %s: %v", time.Since(began), err)
				}
				slowest = max(slowest, time.Since(began))
			}
		}()
		release := leave(t, n1.dir, 100<<20)
		n2.awaitText("n1 is unreachable")
		close(filled)
		t.Logf("the slowest write through the node with the full disk took %s", <-longest)
		for i, n := range all {
			n.put("a", fmt.Sprint(i))
			n1.want("a", fmt.Sprint(i))
		}

		release()
		for _, n := range all {
			n.awaitText(allThree)
			n.put("a", n.peering.Node)
		}
	})
}

func TestFullDiskAtStartFailsOver(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
		n1, certificates := nodes[0], filepath.Join(nodes[0].dir, "tls") // the first files that a member writes
		n1.close()
		mount(t, certificates, "4k")
		n1.open()
		n1.awaitPut("a", "1")
		leave(t, certificates, 1<<20)
		n1.awaitVoter()
	})
}

// Another program may fill the disk before the node notices. etcd would normally exit the process.
func TestDiskFailureFailsOver(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		c := newCluster(t)
		n1, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
		member := filepath.Join(n1.dir, "etcd") // the node monitors only the parent directory's disk
		n1.mountSmallDisk(t, member)
		all := []*testNode{n1, n2, n3}
		for _, n := range all {
			n.open()
		}
		for _, n := range all {
			n.awaitText(allThree)
		}
		leave(t, member, 0)
		began := time.Now()
		n1.awaitFailure(func() { n2.awaitPut("b", strings.Repeat("b", 1<<20)) })
		for _, n := range all {
			n.awaitPut("a", n.peering.Node)
		}
		t.Logf("all nodes write again %s after the disk was full", time.Since(began))
		n1.close()
		exitIfPassed(t)
	})
}

// A failed member never releases its locks.
func TestGuardUnblocksCallsWhenMemberFails(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		embedded.ShrinkLimits(t) // so that maintenance calls the member too
		nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
		n1, n2 := nodes[0], nodes[1]
		n1.awaitPut("a", "before")

		fail := embedded.BeginCommit(n1.Conn)
		var calls sync.WaitGroup
		calls.Go(func() { n1.want("a", "before") })
		calls.Go(func() { n1.awaitPut("b", "meanwhile") })
		n2.awaitText("n1 is unreachable")
		fail()
		calls.Wait()

		n2.want("b", "meanwhile")
		n1.close()
		exitIfPassed(t)
	})
}

// The goroutine that applies the log fails, while etcd's other goroutines keep sending it work.
func TestSnapshotFailureFailsOver(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelBusy(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
		n1, n2 := nodes[0], nodes[1]
		if err := os.RemoveAll(filepath.Join(n1.dir, "etcd", "member", "snap")); err != nil {
			t.Fatal(err)
		}
		n1.awaitFailure(func() {
			for range 50 { // a member saves a snapshot after 1,000 writes
				n2.awaitPut("a", "before")
			}
		})
		n1.awaitPut("a", "after")
		n2.want("a", "after")
		n1.close()
		exitIfPassed(t)
	})
}

// awaitFailure calls write until the node's member has failed.
func (n *testNode) awaitFailure(write func()) {
	n.cluster.t.Helper()
	within(n.cluster.t, time.Minute, func() string {
		if write(); !n.peering.Problems.Has(health.MemberFailed) {
			return "the member has not failed"
		}
		return ""
	})
}

// exitIfPassed exits before TestMain's leak check finds the permanently blocked goroutines of a failed member.
func exitIfPassed(t *testing.T) {
	if !t.Failed() {
		fmt.Println("--- PASS: " + t.Name())
		os.Exit(0)
	}
}

func TestFullDiskSingleNodeServesReads(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	disktest.Run(t, func(t *testing.T, _ string) {
		n := newCluster(t).node("n1")
		n.mountSmallDisk(t, n.dir)
		n.open()
		n.awaitPut("a", "before")
		release := leave(t, n.dir, 100<<20)
		key := proto.NewKey("t", proto.KindDocument, "a")
		put := func() error {
			_, err := n.Put(t.Context(), key, []byte("after"), store.PutOptions{TTL: store.Forever})
			return err
		}
		within(t, 20*time.Second, func() string {
			var refused *store.RefusedError
			if err := put(); !errors.As(err, &refused) || !strings.Contains(refused.Reason, "disk") {
				return fmt.Sprintf("Put on a full disk = %v, want a refusal that names the disk", err)
			}
			return ""
		})
		if _, err := n.Get(t.Context(), key); err != nil {
			t.Errorf("Get on a full disk = %v, want nil", err)
		}
		release()
		within(t, 20*time.Second, func() string {
			if err := put(); err != nil {
				return fmt.Sprintf("Put after freeing space = %v, want nil", err)
			}
			return ""
		})
	})
}
