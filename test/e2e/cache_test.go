//go:build e2e

package e2e

import (
	"testing"

	"klatch/internal/testkit/cachetest"
	"klatch/internal/testkit/testcluster"
)

// TestCachingProxies runs cachetest scenarios C1 to C10, which include killing and restarting a node, against three
// node processes.
func TestCachingProxies(t *testing.T) {
	origin := cachetest.NewOrigin(t)
	store, disk := testcluster.SQLite(t), t.TempDir()
	all := newNodes(t, 3)
	var where []cachetest.Node
	for _, n := range all {
		n.startOn(store, "--origin", origin.URL, "--cache.disk", disk)
		where = append(where, cachetest.Node{Name: n.Name, Proxy: n.Proxy, Admin: n.Admin})
	}
	all.waitHealthy()
	cachetest.Run(t, &cachetest.Cluster{
		Origin: origin,
		Nodes:  func() []cachetest.Node { return where },
		Kill:   func(i int) { all[i].Kill() },
		Start: func(i int) {
			all[i].Restart()
			all.waitHealthy()
		},
	})
}
