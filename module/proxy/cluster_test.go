package proxy

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/testkit"
	"klatch/internal/testkit/cachetest"
)

// cacheRig is three in-process nodes that share a store and an origin.
type cacheRig struct {
	t       *testing.T
	configs []texts
	nodes   []*testNode
}

func TestCachingProxies(t *testing.T) {
	testkit.Integration(t)
	origin := cachetest.NewOrigin(t)
	rig := &cacheRig{t: t, nodes: make([]*testNode, 3)}
	file, disk := filepath.Join(t.TempDir(), "klatch.db"), t.TempDir()
	for i := range rig.nodes {
		rig.configs = append(rig.configs, texts{
			"name": fmt.Sprint("n", i+1), "store.url": "sqlite:" + file, "origin.url": origin.URL, "cache.disk": disk,
		})
		rig.start(i)
	}
	rig.whole()
	cachetest.Run(t, &cachetest.Cluster{Origin: origin, Nodes: rig.where, Kill: rig.kill, Start: func(i int) {
		rig.start(i)
		rig.whole()
	}})
}

func (r *cacheRig) start(i int) {
	r.t.Helper()
	var seeds []string
	for _, other := range r.nodes {
		if other != nil {
			seeds = append(seeds, other.gossipAddress())
		}
	}
	r.configs[i]["join"] = strings.Join(seeds, ",")
	r.nodes[i] = startNode(r.t, r.configs[i], zap.NewNop())
}

// kill shuts a node down gracefully. It cannot simulate a crash, because the nodes run in the test process.
func (r *cacheRig) kill(i int) {
	r.nodes[i].stop()
	r.nodes[i] = nil
}

// whole waits until all nodes are ready, know each other and are in sync.
func (r *cacheRig) whole() {
	r.t.Helper()
	settled := func() bool {
		for _, n := range r.nodes {
			peers := n.service.host.Members.Cluster
			if ready, _ := n.Ready(); !ready || len(cluster.Ready(peers)) != len(r.nodes) ||
				!peers.InSync(time.Now()) {
				return false
			}
		}
		return true
	}
	for deadline := time.Now().Add(30 * time.Second); !settled(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatal("timed out waiting for the cluster to converge")
		}
	}
}

func (r *cacheRig) where() (all []cachetest.Node) {
	for _, n := range r.nodes {
		if n == nil {
			all = append(all, cachetest.Node{})
			continue
		}
		name := n.service.host.Config.Name
		all = append(all, cachetest.Node{Name: name, Proxy: n.Address("proxy"), Admin: n.Address("admin")})
	}
	return all
}
