package node

import (
	"context"
	"fmt"
	"path/filepath"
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
	configs []Config
	nodes   []*Node
}

func TestCachingProxies(t *testing.T) {
	testkit.Integration(t)
	origin := cachetest.NewOrigin(t)
	rig := &cacheRig{t: t, nodes: make([]*Node, 3)}
	file, disk := filepath.Join(t.TempDir(), "klatch.db"), t.TempDir()
	for i := range rig.nodes {
		config := valid()
		config.Name, config.Store, config.App = fmt.Sprint("n", i+1), "sqlite:"+file, ""
		config.Proxy, config.Origin, config.Cache.Disk = "127.0.0.1:0", originAt(t, origin.URL), disk
		rig.configs = append(rig.configs, config)
		rig.start(i)
	}
	t.Cleanup(func() {
		for i := range rig.nodes {
			rig.kill(i)
		}
	})
	rig.whole()
	cachetest.Run(t, &cachetest.Cluster{Origin: origin, Nodes: rig.where, Kill: rig.kill, Start: func(i int) {
		rig.start(i)
		rig.whole()
	}})
}

func (r *cacheRig) start(i int) {
	r.t.Helper()
	config := r.configs[i]
	for _, other := range r.nodes {
		if other != nil {
			config.Join = append(config.Join, other.cluster.Address())
		}
	}
	n, err := Start(context.Background(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		r.t.Fatal(err)
	}
	r.nodes[i] = n
}

// kill shuts a node down gracefully. It cannot simulate a crash, because the nodes run in the test process.
func (r *cacheRig) kill(i int) {
	if r.nodes[i] == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	r.nodes[i].config.DrainGrace = 0
	if err := r.nodes[i].Run(ctx); err != nil {
		r.t.Error(err)
	}
	r.nodes[i] = nil
}

// whole waits until all nodes are ready, know each other and are in sync.
func (r *cacheRig) whole() {
	r.t.Helper()
	settled := func() bool {
		for _, n := range r.nodes {
			if ready, _ := n.Ready(); !ready || len(cluster.Ready(n.publisher)) != len(r.nodes) ||
				!n.publisher.InSync(now()) {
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
		all = append(all, cachetest.Node{Name: n.config.Name, Proxy: n.Address("proxy"), Admin: n.Address("admin")})
	}
	return all
}
