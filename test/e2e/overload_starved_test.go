//go:build e2e && manual

package e2e

import (
	"math/rand/v2"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/testcluster"
	"klatch/test/cacheclient"
)

// starvation is longer than any lease, and than a node's registration.
const starvation = time.Minute

// TestOverloadLosesNoWrittenValue starves all nodes of CPU time while clients write and read. A node that runs finds
// its peers silent, but none of them is dead. The embedded store starves with the nodes, and Couchbase does not.
func TestOverloadLosesNoWrittenValue(t *testing.T) {
	for _, fault := range []struct {
		name   string
		starve func(*testing.T, testcluster.Cluster)
	}{{"slices", runInSlices}, {"frozen", freezeTogether}} {
		t.Run(fault.name+"/couchbase", func(t *testing.T) {
			testStarved(t, startNodesOn(t, 3, testcluster.StartCouchbase(t).URL).cluster(), fault.starve)
		})
		t.Run(fault.name+"/embedded", func(t *testing.T) {
			cluster := testcluster.New(t, 3)
			cluster.Start("--store", cluster.InitEmbedded())
			cluster.WaitHealthy()
			cluster.WaitThreeVoters()
			testStarved(t, cluster, fault.starve)
		})
	}
}

func testStarved(t *testing.T, cluster testcluster.Cluster, starve func(*testing.T, testcluster.Cluster)) {
	values := cacheclient.Values{Count: 20_000, Size: 100}
	cacheclient.Store(t, cluster, values, (*cacheclient.Client).Set)
	cacheclient.WaitForBackup(t, cluster)

	var writers cacheclient.Writers
	writers.While(t, cluster, func() {
		starve(t, cluster)
		cluster.WaitHealthy()
		cacheclient.WaitForBackup(t, cluster)
	})
	cacheclient.WantHeld(t, cluster, "after the overload", append(writers.Written(), values)...)

	leader := cacheclient.WithRole(t, cluster, "leader")
	leader.Kill()
	cacheclient.WantHeld(t, cacheclient.Without(cluster, leader), "after a crash", append(writers.Written(), values)...)
}

// runInSlices lets each node run for up to 0.2 s at a time, and stops it for up to 3 s in between.
func runInSlices(t *testing.T, cluster testcluster.Cluster) {
	loadgen.Workload{Clients: len(cluster), Duration: starvation, Do: func(i, _ int) {
		cluster[i].Pause()
		time.Sleep(rand.N(3 * time.Second))
		cluster[i].Resume()
		time.Sleep(rand.N(200 * time.Millisecond))
	}}.Run(t.Context())
}

// freezeTogether stops all nodes. The leader and the backup return last, so the third node first finds itself alone.
func freezeTogether(t *testing.T, cluster testcluster.Cluster) {
	var order testcluster.Cluster
	for _, role := range []string{"member", "backup", "leader"} {
		order = append(order, cacheclient.WithRole(t, cluster, role))
	}
	for _, n := range order {
		n.Pause()
	}
	time.Sleep(starvation)
	for _, n := range order {
		n.Resume()
		time.Sleep(500 * time.Millisecond)
	}
}
