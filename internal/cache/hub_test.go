package cache

import (
	"context"
	"strconv"
	"testing"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

type price struct{ Cents int }

// testCluster connects hubs in one process. A node's name is its index.
type testCluster struct {
	hubs  []*Hub
	muxes []cluster.Mux
}

// newHubs returns count hubs that share a store.
func newHubs(t *testing.T, count int) []*Hub {
	t.Helper()
	c, shared := &testCluster{muxes: make([]cluster.Mux, count)}, memory.New(memory.Options{})
	for i := range count {
		engine := record.New(record.Options{Store: shared, Publisher: fake.Publisher{Deliver: c.deliver}})
		t.Cleanup(engine.Close)
		purges := purge.New(engine, purge.Options{})
		t.Cleanup(purges.Close)
		hub := NewHub(strconv.Itoa(i), c, purges)
		t.Cleanup(hub.Close)
		hub.Register(&c.muxes[i])
		c.hubs = append(c.hubs, hub)
	}
	return c.hubs
}

func (c *testCluster) Members() (members []cluster.Member) {
	for _, hub := range c.hubs {
		members = append(members, cluster.Member{Name: hub.self, Alive: true, Meta: proto.NodeMeta{State: proto.Ready}})
	}
	return members
}

func (c *testCluster) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	i, _ := strconv.Atoi(member)
	return c.muxes[i].Serve(ctx, m.Name, body)
}

func (c *testCluster) deliver(n proto.Notification) {
	for _, hub := range c.hubs {
		hub.purges.Apply(n)
	}
}
