package liveness

import (
	"slices"
	"time"

	"klatch/proto"
)

// endpointAge is the longest that an incarnation's endpoint is cached. It changes only with the node's certificate.
const endpointAge = time.Minute

// Endpoint is the HTTP API of a live node. Clients send their tokens there, so it comes from the node's record in the
// store, which the cluster secret alone cannot forge.
type Endpoint struct {
	proto.APIEndpoint
	Node    proto.Sender
	Gossip  string // the node's cluster address
	Caching proto.Caching
	period  time.Time // when it was read, truncated to endpointAge, so that all endpoints expire together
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

// Caching returns how each node that serves the API takes part in the application caches, including those without an
// address. It returns nil unless this node has read the records of all live nodes.
func (m *Monitor) Caching() map[proto.Sender]proto.Caching {
	known := m.endpoints.Load()
	if known == nil {
		return nil
	}
	all := map[proto.Sender]proto.Caching{}
	for _, e := range *known {
		if e.Node.Node == "" {
			return nil
		}
		if e.Address != "" || e.Caching != proto.CachingWithoutRoster {
			all[e.Node] = e.Caching
		}
	}
	return all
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
func (m *Monitor) readEndpoints(alive []proto.Sender, known []Endpoint) []Endpoint {
	period := m.opts.Now().Truncate(endpointAge)
	all := make([]Endpoint, len(alive))
	var due []string
	for i, node := range alive {
		if j := slices.IndexFunc(known, func(e Endpoint) bool { return e.Node.Node == node.Node }); j >= 0 {
			all[i] = known[j]
		}
		if node == m.opts.Self {
			all[i] = Endpoint{APIEndpoint: m.opts.API(), Node: node, Gossip: m.opts.Address, Caching: m.opts.Caching}
		} else if all[i].Node != node || !all[i].period.Equal(period) {
			due = append(due, node.Node)
		}
	}
	records, _ := m.readRecords(due) // the next check tries again
	for i, node := range alive {
		stored, ok := records[node.Node]
		if !ok {
			continue
		}
		record, err := m.opts.Keys.decode(node.Node, stored.Value)
		if err == nil && record.Incarnation == node.Incarnation {
			all[i] = Endpoint{
				APIEndpoint: record.API, Node: node, Gossip: record.Address, Caching: record.Caching, period: period,
			}
		}
	}
	return all
}
