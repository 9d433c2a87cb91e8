package embedded_test

import (
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store/embedded"
)

func TestCompactPrefetchesOnEveryMember(t *testing.T) {
	testkit.Integration(t)
	var prefetched atomic.Int64
	embedded.ObservePrefetch(t, func(value []byte) {
		if len(value) >= 100<<10 {
			prefetched.Add(1)
		}
	})
	nodes := newCluster(t).start(allThree, "n1", "n2", "n3")
	const records = 5
	for range 2 {
		if err := nodes[0].fill(proto.KindDocument, records); err != nil {
			t.Fatal(err)
		}
	}
	nodes[0].put("a", "1")
	for _, n := range nodes {
		n.want("a", "1") // catches up with the leader
	}
	if err := embedded.Compact(t, nodes[0].Conn); err != nil {
		t.Fatal(err)
	}
	// The newest revisions may be visited twice: in the file and in the write buffer.
	testkit.WaitFor(t, time.Minute, "every member has prefetched every revision", func() bool {
		return prefetched.Load() >= int64(2*records*len(nodes))
	})
}
