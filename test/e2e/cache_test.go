//go:build e2e

package e2e

import (
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/cachetest"
)

// TestCachingProxies runs cachetest scenarios C1 to C10, which include killing and restarting a node, against three
// node processes.
func TestCachingProxies(t *testing.T) {
	origin := cachetest.NewOrigin(t)
	store, disk := newStore(t), t.TempDir()
	all := newNodes(t, 3)
	var where []cachetest.Node
	for _, n := range all {
		proxy := testkit.ReserveAddress(t)
		n.start(all[0].gossip, store, "--proxy", proxy, "--origin", origin.URL, "--cache.disk", disk)
		where = append(where, cachetest.Node{Name: n.name, Proxy: proxy, Admin: n.admin})
	}
	t.Cleanup(all.stop)
	all.waitWhole()
	cachetest.Run(t, &cachetest.Cluster{
		Origin: origin,
		Nodes:  func() []cachetest.Node { return where },
		Kill:   func(i int) { all[i].kill() },
		Start: func(i int) {
			all[i].restart()
			all.waitWhole()
		},
	})
}
