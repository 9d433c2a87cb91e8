//go:build e2e && gossipcost

package e2e

import (
	"flag"
	"path/filepath"
	"sync"
	"testing"
)

var pairs = flag.Int("pairs", 60, "pairs of runs that TestGossipCost makes of each load")

// gossipRun is one measurement of three nodes, each with its own load generator.
type gossipRun struct {
	perSecond float64 // operations per second across all nodes
	meanMS    float64 // mean latency in ms
	cpuMicros float64 // node CPU time per operation in µs
}

// TestGossipCost measures the overhead of gossip by comparing three normal nodes with three built without it. Each
// cluster has its own store.
//
// Clients are pinned to nodes, as with sticky sessions, because the nodes without gossip would otherwise serve stale
// entries. The machine's speed may drift, so both clusters stay up and take the load in short alternating runs, which
// are compared pairwise.
func TestGossipCost(t *testing.T) {
	for _, load := range []struct {
		name string
		args []string
	}{
		{"full load", []string{"-t", "8", "-i", "12", "-ci", "50", "-ur", "50"}},
		{"think time of 5 ms", []string{"-t", "8", "-i", "3", "-ci", "50", "-ur", "50", "-ts", "5"}},
	} {
		t.Run(load.name, func(t *testing.T) {
			var throughput, latency, processor []float64
			var with, without gossipRun
			gossiping, silent := startGossip(t, "klatch"), startGossip(t, "klatch-nogossip")
			defer gossiping.stop()
			defer silent.stop()
			for _, c := range []nodes{gossiping, silent} { // until the nodes conclude that their replicas are not used
				runGossip(t, c, []string{"-t", "8", "-i", "42", "-ci", "50", "-ur", "100"})
			}
			for i := range *pairs {
				if i%2 == 0 {
					without, with = runGossip(t, silent, load.args), runGossip(t, gossiping, load.args)
				} else {
					with, without = runGossip(t, gossiping, load.args), runGossip(t, silent, load.args)
				}
				t.Logf("pair %d: with %+v, without %+v", i+1, with, without)
				throughput = append(throughput, with.perSecond/without.perSecond)
				latency = append(latency, with.meanMS/without.meanMS)
				processor = append(processor, with.cpuMicros/without.cpuMicros)
			}
			t.Logf("with gossip against without, median (quartiles) of %d pairs: "+
				"operations per second %s, mean latency %s, CPU time per operation %s",
				*pairs, spread(throughput), spread(latency), spread(processor))
		})
	}
}

func startGossip(t *testing.T, build string) (cluster nodes) {
	t.Helper()
	withBinary(t, build, func() {
		cluster = newNodes(t, 3)
		store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
		for _, n := range cluster {
			seed := cluster[0].gossip
			if build == "klatch-nogossip" {
				seed = n.gossip
			}
			n.start(seed, store)
		}
		for _, n := range cluster {
			n.waitReady()
			if build != "klatch-nogossip" {
				n.waitMembers(3)
				n.waitInSync()
			}
		}
	})
	return cluster
}

func runGossip(t *testing.T, cluster nodes, args []string) (run gossipRun) {
	t.Helper()
	before := cluster.cpuSeconds()
	var operations int
	var mu sync.Mutex // guards operations and run
	var running sync.WaitGroup
	for _, n := range cluster {
		running.Go(func() {
			report := runLoad(t, n.app, args...)
			mu.Lock()
			defer mu.Unlock()
			for _, o := range report.Operations {
				operations += o.Count
				run.meanMS += o.MeanMs * float64(o.Count)
			}
			run.perSecond += report.PerSecond
		})
	}
	running.Wait()
	run.meanMS /= float64(operations)
	run.cpuMicros = 1e6 * (cluster.cpuSeconds() - before) / float64(operations)
	return run
}

// withBinary calls f, making any nodes that it starts use the given klatch build.
func withBinary(t *testing.T, build string, f func()) {
	t.Helper()
	before := binary
	defer func() { binary = before }()
	binary = filepath.Join(filepath.Dir(binary), build)
	f()
}
