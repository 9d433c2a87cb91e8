//go:build e2e && linux

package e2e

import (
	"context"
	"net/http"
	"testing"
	"time"

	"klatch/internal/testkit/history"
)

// ringBatches is how many batches a node retains for retransmission. It matches maxRecent in cluster/ring.go.
const ringBatches = 4096

// While one node is frozen, a peer sends more batches than its retransmission ring holds. On resuming, the node cannot
// recover the oldest ones, so it must revalidate every cache entry against the store before use.
func TestChaosFreezeBeyondTheRing(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	frozen, writer := n.nodes[2], n.nodes[0]
	traffic := newTraffic(n, 30)
	warm := traffic.client("warm", frozen)
	for _, key := range traffic.living {
		warm.read(frozen, key, history.Local)
	}

	frozen.freezeUnlocked(writer.node)
	begin, sent := time.Now(), writer.counter("klatch_bus_batches_total", `direction="sent"`)
	// These clients overflow the ring, since each session deletion produces its own batch. The checker does not need
	// their requests, so they are not recorded.
	noise, quiet := context.WithCancel(t.Context())
	defer quiet()
	for range 12 {
		traffic.running.Go(func() {
			for noise.Err() == nil {
				made, err := request(t.Context(), http.MethodPost, "http://"+writer.api+"/v1/sessions", `{}`)
				if err != nil || made.status != http.StatusCreated {
					t.Errorf("creating a session to fill the ring: %d, %v: %s", made.status, err, made.body)
					return
				}
				ended, err := request(t.Context(), http.MethodDelete,
					"http://"+writer.api+"/v1/sessions/"+made.session.ID, "")
				if err != nil || ended.status != http.StatusNoContent {
					t.Errorf("deleting a session to fill the ring: %d, %v: %s", ended.status, err, ended.body)
					return
				}
			}
		})
	}
	changes := traffic.client("changes", n.nodes[:2]...)
	for _, key := range traffic.living {
		changes.write(changes.anyNode(), key, 0)
	}
	for range 5 {
		changes.deletes()
	}
	batches := 0
	for batches <= ringBatches {
		if time.Since(begin) > 4*maxWait {
			t.Fatalf("only %d batches were sent in %s, which does not fill the ring", batches, time.Since(begin))
		}
		time.Sleep(100 * time.Millisecond)
		batches = writer.counter("klatch_bus_batches_total", `direction="sent"`) - sent
	}
	quiet()
	time.Sleep(stalenessBound)

	woken := time.Now()
	frozen.thaw()
	traffic.run(8, time.Millisecond, "reads", (*client).reads, frozen)
	traffic.run(1, 20*time.Millisecond, "changes", (*client).writes, n.nodes[:2]...)
	whole := n.waitWhole()
	time.Sleep(time.Second)
	traffic.finish()
	reads := 0
	for _, o := range traffic.recorder.History() {
		if o.Node == frozen.name && o.Kind == history.Read && o.Outcome == history.OK {
			reads++
		}
	}
	t.Logf("frozen for %s, while %d batches were sent; the cluster was whole %s after the node woke; "+
		"it then served %d reads and raised barriers for gaps: %d, first contact: %d, departures: %d",
		woken.Sub(begin).Round(time.Millisecond), batches, whole.Round(time.Millisecond), reads,
		frozen.counter("klatch_bus_barriers_total", "gap"), frozen.counter("klatch_bus_barriers_total",
			"first-contact"), frozen.counter("klatch_bus_barriers_total", "vanished"))
	traffic.check()
}
