//go:build e2e

package e2e

import (
	"flag"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
	"klatch/test/cacheclient"
)

var cacheValues = flag.Int("cache.values", 100_000, "`number` of written values in TestCacheKeepsWrittenValues")

// TestCacheKeepsWrittenValues restarts each node, kills the leader, and drains all nodes but one, while clients write.
func TestCacheKeepsWrittenValues(t *testing.T) {
	t.Parallel()
	cluster := startNodesOn(t, 3, testcluster.StartCouchbase(t).URL+longTimeouts, "--memory", "2GiB").cluster()
	values := cacheclient.Values{Count: *cacheValues, Size: 100}
	cacheclient.Store(t, cluster, values, (*cacheclient.Client).Set)
	var writers cacheclient.Writers
	step := func(name string, do func()) {
		writers.While(t, cluster, do)
		cacheclient.WantHeld(t, cluster, "after "+name, append(writers.Written(), values)...)
	}

	step("a rolling restart", func() {
		for _, n := range cluster {
			n.Restart()
			n.WaitReady() // an orchestrator waits for nothing else
		}
	})
	step("a crash of the leader", func() {
		cacheclient.WaitForBackup(t, cluster)
		leader := cacheclient.WithRole(t, cluster, "leader")
		leader.Kill()
		leader.Restart()
		cluster.WaitHealthy()
	})
	for len(cluster) > 1 {
		leader := cacheclient.WithRole(t, cluster, "leader")
		step("a drain of "+leader.Name, func() {
			leader.Run("drain", "--wait", "--admin", leader.Admin)
			leader.Kill() // its host may be switched off
		})
		cluster = cacheclient.Without(cluster, leader)
	}
	cluster[0].Kill() // an orderly stop fails if there are more values than the last node may save
}

// TestCacheWritesMakeNoCallToCouchbase counts what the server receives while a client writes. The nodes also call it
// when they are idle, so the test subtracts the requests of an equally long time without writes.
func TestCacheWritesMakeNoCallToCouchbase(t *testing.T) {
	t.Parallel()
	const rounds = 1000
	couchbase := testcluster.StartCouchbase(t)
	cluster := startNodesOn(t, 3, couchbase.URL+longTimeouts).cluster()
	cacheclient.WaitForBackup(t, cluster)
	clients := cacheclient.NewGroup(t, cluster, len(cluster))

	first, began := couchbase.Requests(), time.Now()
	if first == 0 {
		t.Fatal("the server has counted no request, want those of the nodes' start")
	}
	for i := range rounds {
		c, value := clients[i%len(clients)], cacheclient.Values{First: i, Count: 1, Size: 100}
		check(t, c.Set(value), c.Delete(value), c.Invalidate(value))
	}
	busy := couchbase.Requests() - first
	time.Sleep(time.Since(began))
	idle := couchbase.Requests() - first - busy

	t.Logf("Couchbase got %d requests during %d writes, and %d while idle", busy, 3*rounds, idle)
	if limit := idle + rounds/20; busy > limit { // the nodes' timers do not fall evenly into the two periods
		t.Errorf("Couchbase got %d requests during the writes, want at most %d", busy, limit)
	}
}
