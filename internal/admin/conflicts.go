package admin

import (
	"context"
	"sync"

	"klatch/cluster"
	"klatch/internal/node"
	"klatch/internal/node/agent"
	"klatch/internal/sessiondb/races"
)

// Conflicts lists the recent conflicts between the requests of one tenant's sessions.
type Conflicts struct {
	Races       []races.Race    `json:"conflicts"`
	Waits       []races.Waiting `json:"waits"`       // the routes whose actions have waited for turns
	Unreachable []string        `json:"unreachable"` // live nodes that have not reported theirs
}

// Conflicts asks all live nodes for a tenant's recent conflicts.
func (s *Service) Conflicts(ctx context.Context, t *node.Tenant) Conflicts {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var waits []races.Waiting
	var asking sync.WaitGroup
	asking.Go(func() {
		for _, reply := range cluster.CallAll(ctx, s.Cluster, agent.WaitsMethod, t.Space) {
			waits = append(waits, reply.Value...) // the other call reports a node that is unreachable
		}
	})
	unreachable := []string{}
	var entries []races.Entry
	for _, reply := range cluster.CallAll(ctx, s.Cluster, agent.ConflictsMethod, t.Space) {
		if reply.Err != nil {
			unreachable = append(unreachable, reply.Member)
		}
		entries = append(entries, reply.Value...)
	}
	asking.Wait()
	return Conflicts{races.Summarize(entries), races.SumWaits(waits), unreachable}
}
