//go:build e2e && linux

package bench

import (
	"cmp"
	"flag"
	"testing"

	"klatch/internal/testkit/testcluster"
)

var (
	before = flag.String("before", "", "absolute `path` of another klatch binary, to compare with")
	nodes  = flag.Int("nodes", 1,
		"cluster size for Speed, Sizes, LargeSessions, Calls, CacheWrites, CacheStalls and Cost/light: 1, or 3 or more")
)

// build is a klatch binary.
type build struct{ name, path string }

// builds returns the binaries to compare.
func builds(b *testing.B) []build {
	current := build{"klatch", testcluster.Binary(b, "klatch")}
	if *before == "" {
		return []build{current}
	}
	return []build{{"before", *before}, current}
}

// start starts a cluster of this build, as [startCluster] does.
func (bd build) start(b *testing.B, size int, store string, flags ...string) testcluster.Cluster {
	return startCluster(b, size, store, func(n *testcluster.Node) []string {
		n.Program = bd.path
		return flags
	})
}

// embedded selects the embedded store in place of a store URL.
const embedded = "cluster:"

// defaultStore returns SQLite for a single node, and the embedded store for several.
func defaultStore(b *testing.B, size int) string {
	if size == 1 {
		return testcluster.SQLite(b)
	}
	return embedded
}

// startCluster starts a cluster and waits until it has formed. configure may change a node, and returns its flags.
func startCluster(
	b *testing.B, size int, store string, configure func(*testcluster.Node) []string,
) testcluster.Cluster {
	cluster := testcluster.New(b, size)
	url := store
	if store == embedded {
		url = cluster.InitEmbedded()
	}
	var programs []string
	for _, n := range cluster {
		n.Start(append(configure(n), "--store", url)...)
		programs = append(programs, cmp.Or(n.Program, "klatch"))
		n.Program = "" // WaitThreeVoters needs the CLI
	}
	cluster.WaitHealthy()
	if store == embedded && size > 1 {
		cluster.WaitThreeVoters()
	}
	for i, n := range cluster {
		recordProfiles(b, n, programs[i])
	}
	return cluster
}

func pids(cluster testcluster.Cluster) (pids []int) {
	for _, n := range cluster {
		pids = append(pids, n.PID())
	}
	return pids
}
