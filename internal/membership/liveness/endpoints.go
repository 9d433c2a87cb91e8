package liveness

import (
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

// endpointAge is how long the endpoint of an incarnation is cached. It changes only with the node's certificate.
const endpointAge = time.Minute

// Endpoint is the HTTP API of a live node. Clients send their tokens there, so it comes from the node's record in the
// store, which the cluster secret alone cannot forge.
type Endpoint struct {
	proto.APIEndpoint
	Node   proto.Sender
	Gossip string // the node's cluster address
	read   time.Time
}

// Endpoints returns the endpoints of the live nodes that serve the API, including this node's. It does no I/O: the
// result is that of the last successful check. It is empty before the first, and if this node does not serve the API.
func (m *Monitor) Endpoints() []Endpoint {
	known := m.endpoints.Load()
	if known == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(*known), func(e Endpoint) bool { return e.Address == "" })
}

// followEndpoints updates the endpoints after each check. It has its own goroutine, so that it never delays a check.
func (m *Monitor) followEndpoints() {
	var known []Endpoint
	for {
		select {
		case alive := <-m.alive:
			known = m.readEndpoints(alive, known)
			m.endpoints.Store(new(known))
		case <-m.ctx.Done():
			return
		}
	}
}

// readEndpoints returns an entry for each live node. If a record cannot be read, the node keeps its known entry.
func (m *Monitor) readEndpoints(alive []proto.Sender, known []Endpoint) (all []Endpoint) {
	for _, node := range alive {
		var e Endpoint
		if i := slices.IndexFunc(known, func(e Endpoint) bool { return e.Node.Node == node.Node }); i >= 0 {
			e = known[i]
		}
		now := m.opts.Now()
		if node == m.opts.Self {
			e = Endpoint{APIEndpoint: m.opts.API(), Node: node, Gossip: m.opts.Address}
		} else if e.Node != node || clock.Elapsed(e.read, now) > endpointAge {
			record, err := Find(m.ctx, m.opts.Store, m.opts.Keys, node.Node)
			if err == nil && record.Incarnation == node.Incarnation {
				e = Endpoint{APIEndpoint: record.API, Node: node, Gossip: record.Address, read: now}
			}
		}
		all = append(all, e)
	}
	return all
}
