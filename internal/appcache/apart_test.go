package appcache

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

func withoutGossip(t *testing.T, size int, test func(t *testing.T, c *testCluster, key string)) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, maxBytes: 16 << 20, caching: proto.CachingWithoutGossip}
		test(t, c.start(size), keyScope("key"))
	})
}

func TestLoneNodeWithoutGossipDoesEverything(t *testing.T) {
	withoutGossip(t, 1, func(t *testing.T, c *testCluster, key string) {
		verify := c.writeValues()
		c.restart(func() {})
		verify()
		before := c.begin(1).Position
		second := c.join()
		c.settle()
		if got := second.checkFrom(before); !got.Reset {
			t.Errorf("Check = %+v, want a reset once the nodes are apart", got)
		}
		second.leave()
		time.Sleep(time.Second)
		c.settle()
		c.begin(1).write(Add, key, "lock", "stored")
	})
}

func TestNodesApartKeepLoadsAndInvalidationsExact(t *testing.T) {
	withoutGossip(t, 2, func(t *testing.T, c *testCluster, key string) {
		kept, slow := keyScope("kept"), c.begin(0)
		slow.fill(kept, "value")
		slow.fill(key, "old", teaTag)
		c.invalidate(1, teaTag)
		if got := c.nodes[0].checkFrom(slow.Position); len(got.Purged) != 1 || got.Purged[teaTag] == 0 {
			t.Errorf("Check = %+v, want the tag", got)
		}
		slow.fill(key, "old", teaTag)
		slow.write(afterMiss, key, "old", "dropped", teaTag)
		c.begin(0).wantMiss(key)
		c.begin(0).want(kept, "value")

		first, second := c.begin(0), c.begin(1)
		first.write(afterMiss, key, "first", "stored")
		c.begin(0).want(key, "first")
		second.write(afterMiss, key, "second", "stored")
		c.begin(0).wantMiss(key)
		late := putOf(first.Header, afterMiss, itemOf(key, "abandoned"))
		if reply, err := first.node.Put(t.Context(), tenant, late); err != nil || reply.Items[0].Status != Stale {
			t.Errorf("a set from before the other's = %+v, %v, want it to be stale", reply, err)
		}
		c.begin(1).write(Delete, key, "", "deleted")
		first.write(afterMiss, key, "old", "dropped")
	})
}

// A client takes a miss without an epoch for uncertain, and fails a read that has no load function.
func TestNodesApartDateMissesBeforeTheFirstPurge(t *testing.T) {
	withoutGossip(t, 2, func(t *testing.T, c *testCluster, key string) {
		encoded, err := json.Marshal(c.begin(0).item(key, false))
		if want := `{"status":"load","epoch":0}`; err != nil || string(encoded) != want {
			t.Errorf("the item of a miss = %s, %v, want %s", encoded, err, want)
		}
	})
}

func TestNodesApartRefuseWritesThatOthersWouldMiss(t *testing.T) {
	withoutGossip(t, 2, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(0)
		for _, op := range []Op{Set, Add, Incr, Touch} {
			_, err := r.node.Put(t.Context(), tenant, putOf(r.Header, op, itemOf(key, "1")))
			if !errors.Is(err, ErrNotReplicated) || !strings.Contains(err.Error(), "--gossip off") {
				t.Errorf("%s = %v, want ErrNotReplicated, with the setting", op, err)
			}
		}
		c.wantEpoch(r.Epoch)
	})
}

func TestNodeWithoutGossipDoesNotHarmACluster(t *testing.T) {
	onCluster(t, func(_ *testing.T, c *testCluster, _ string) {
		verify := c.writeValues()
		c.caching = proto.CachingWithoutGossip
		stray := c.join()
		time.Sleep(time.Minute)
		stray.wantUnavailable("beside a cluster")
		stray.wantProblem(health.CacheUnavailable, "--gossip off")
		stray.leave()
		verify()
	})
}
