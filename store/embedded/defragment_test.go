package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"klatch/internal/clock"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedded"
)

func large(kind proto.Kind, i int) proto.Key { return proto.NewKey("t", kind, "large"+strconv.Itoa(i)) }

// fill writes the given number of 100 kB records through the node, stopping at the first error.
func (n *testNode) fill(kind proto.Kind, records int) error {
	for i := range records {
		if _, err := n.Put(n.cluster.t.Context(), large(kind, i), make([]byte, 100<<10),
			store.PutOptions{TTL: store.Forever}); err != nil {
			return err
		}
	}
	return nil
}

// empty deletes the records. It retries failures, because a member is unresponsive while it defragments.
func (n *testNode) empty(kind proto.Kind, records int) {
	ctx := n.cluster.t.Context()
	for i := 0; i < records && ctx.Err() == nil; {
		if err := n.Delete(ctx, large(kind, i), store.Any); err == nil || errors.Is(err, store.ErrNotFound) {
			i++
		}
	}
}

func (n *testNode) measure() (store.Measures, bool) { return n.Conn.(store.Peered).Measure() }

func TestDefragmentOneMemberAtATime(t *testing.T) {
	testkit.Integration(t)
	embedded.ShrinkLimits(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	const records = 40
	if err := nodes[0].fill(proto.KindDocument, records); err != nil {
		t.Fatal(err)
	}
	stops := []func(){nodes[0].keepWriting(), nodes[1].keepWriting()}
	var changing sync.WaitGroup
	t.Cleanup(changing.Wait)
	enough, stop := context.WithCancel(t.Context())
	defer stop()
	changing.Go(func() {
		nodes[0].empty(proto.KindDocument, records)
		for clock.Sleep(enough, 100*time.Millisecond) == nil { // compaction is triggered by new writes
			_ = nodes[0].fill(proto.KindDocument, 1) // keepWriting counts the failures
		}
	})

	waiting := slices.Clone(nodes)
	within(t, 3*time.Minute, func() string {
		away := 0
		for _, n := range nodes {
			now, here := n.measure()
			if !here {
				away++
			} else if now.FileBytes < 3<<20 {
				waiting = slices.DeleteFunc(waiting, func(l *testNode) bool { return l == n })
			}
		}
		if away > 1 {
			t.Errorf("%d members stopped at once, want at most 1", away)
		}
		if len(waiting) > 0 {
			return waiting[0].peering.Node + " has a large file"
		}
		return ""
	})
	stop()
	changing.Wait()
	for _, stop := range stops {
		stop()
	}
	nodes[0].awaitText(allThree)
}

func TestDefragmentSingleNodeAtRestart(t *testing.T) {
	testkit.Integration(t)
	embedded.ShrinkLimits(t)
	n := newCluster(t).start("The data is on n1 only", "n1")[0]
	const records = 40
	if err := n.fill(proto.KindDocument, records); err != nil {
		t.Fatal(err)
	}
	n.empty(proto.KindDocument, records)
	var before store.Measures
	within(t, time.Minute, func() string {
		if err := n.fill(proto.KindDocument, 1); err != nil { // compaction is triggered by new writes
			t.Fatal(err)
		}
		if before, _ = n.measure(); before.UsedBytes > before.FileBytes/2 {
			return fmt.Sprintf("measures = %+v, want the deleted records compacted", before)
		}
		return ""
	})
	n.close()
	n.open()
	n.awaitText("The data is on n1 only")
	if after, _ := n.measure(); after.FileBytes > before.FileBytes*2/3 {
		t.Errorf("file size after the restart = %d, want at most 2/3 of %d", after.FileBytes, before.FileBytes)
	}
}

// At etcd's quota, even existing sessions cannot be saved.
func TestQuotaAlarmClearsAfterDeletes(t *testing.T) {
	testkit.Integration(t)
	embedded.ShrinkLimits(t)
	c := newCluster(t)
	nodes := c.start(allThree, "n1", "n2", "n3")
	n, records := nodes[1], 200
	n.put("a", "1")
	if err := n.fill(proto.KindUser, records); err == nil {
		t.Fatal("fill beyond the quota = nil, want an error")
	}
	n.want("a", "1")
	n.empty(proto.KindUser, records)
	began := time.Now()
	for _, n := range nodes {
		within(t, 3*time.Minute, func() string {
			if _, err := n.Put(t.Context(), proto.NewKey("t", proto.KindDocument, "a"), []byte("2"),
				store.PutOptions{TTL: store.Forever}); err != nil {
				return n.peering.Node + ": " + err.Error()
			}
			return ""
		})
	}
	t.Logf("all nodes write again after %v", time.Since(began))
}
