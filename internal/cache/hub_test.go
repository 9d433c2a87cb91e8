package cache

import (
	"context"
	"strconv"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
	"klatch/internal/purge"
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
	store *fake.Store
	logs  *observer.ObservedLogs
}

// newHubs returns count hubs that share a store.
func newHubs(t *testing.T, count int) []*Hub {
	t.Helper()
	return newCluster(t, count).hubs
}

func newCluster(t *testing.T, count int) *testCluster {
	t.Helper()
	core, logs := observer.New(zap.InfoLevel)
	c := &testCluster{muxes: make([]cluster.Mux, count), store: fake.NewStore(memory.New(memory.Options{})), logs: logs}
	for i := range count {
		engine := record.New(record.Options{Store: c.store, Publisher: fake.Publisher{Deliver: c.deliver}})
		t.Cleanup(engine.Close)
		purges := purge.New(engine, purge.Options{})
		t.Cleanup(purges.Close)
		hub := NewHub(strconv.Itoa(i), c, purges, zap.New(core))
		t.Cleanup(hub.Close)
		hub.Register(&c.muxes[i])
		c.hubs = append(c.hubs, hub)
	}
	return c
}

// newCaches adds the same cache to every hub.
func newCaches[V any](hubs []*Hub, load func(context.Context, int) (V, error), opts Options[int, V]) []*Cache[int, V] {
	var all []*Cache[int, V]
	for _, hub := range hubs {
		all = append(all, New(hub, "test", load, opts))
	}
	return all
}

func (c *Cache[K, V]) core() *core { return c.untyped.(*core) }

// ownedBy returns a key that the given node owns.
func ownedBy[V any](c *Cache[int, V], node int) (key int) {
	for c.core().owner(c.core().hub.nodes(), key) != strconv.Itoa(node) {
		key++
	}
	return key
}

func (c *testCluster) Members() (members []cluster.Member) {
	for _, hub := range c.hubs {
		members = append(members, cluster.Member{Name: hub.self, Alive: true, Meta: proto.NodeMeta{State: proto.Ready}})
	}
	return members
}

// Invoke implements cluster.Caller. As over the network, the handler does not see the caller's context.
func (c *testCluster) Invoke(ctx context.Context, member string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	i, _ := strconv.Atoi(member)
	var reply []byte
	done := make(chan error, 1)
	go func() {
		var err error
		reply, err = c.muxes[i].Serve(c.hubs[i].life, m.Name, body)
		done <- err
	}()
	select {
	case err := <-done:
		return reply, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *testCluster) deliver(n proto.Notification) {
	for _, hub := range c.hubs {
		hub.purges.Apply(n)
	}
}
