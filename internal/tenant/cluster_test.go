package tenant

import (
	"sync"
	"testing"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// nodes is a set of registries that share a store and notify each other.
type nodes struct {
	store *memory.Store
	mu    sync.Mutex // guards the fields below
	all   []*Registry[string]
	deaf  bool // drop all notifications
}

// publisher returns the bus of node self. It delivers synchronously.
func (n *nodes) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for i, other := range n.all {
			if i != self && !n.deaf {
				other.Apply(item)
			}
		}
	}}
}

func newNodes(t testing.TB, n int) *nodes {
	all := &nodes{store: memory.New(memory.Options{})}
	for range n {
		all.start(t)
	}
	return all
}

// start adds a node and waits until it has loaded the tenants.
func (n *nodes) start(t testing.TB) *Registry[string] {
	t.Helper()
	return n.startOn(t, n.store)
}

func (n *nodes) startOn(t testing.TB, on store.Store) *Registry[string] {
	t.Helper()
	n.mu.Lock()
	self := len(n.all)
	n.mu.Unlock()
	r := New(Options[string]{
		Records: record.Options{Store: on, Publisher: n.publisher(self), Writer: uint64(self + 1)},
		Make:    func(s *Site[string]) string { return s.Name + " " + s.Settings["colour"] },
	})
	n.mu.Lock()
	n.all = append(n.all, r)
	n.mu.Unlock()
	t.Cleanup(r.Close)
	<-r.Loaded()
	return r
}

// serves reports whether a node serves a tenant for a host.
func serves(r *Registry[string], host string) bool {
	site := r.Find(host)
	if site == nil {
		return false
	}
	if doubt := r.Removal(site); doubt != nil {
		<-doubt
		site = r.Find(host)
	}
	return site != nil
}
