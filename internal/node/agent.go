package node

import "klatch/internal/admin/agent"

// newAgent returns the agent that reports on n. The node's services and its cluster must exist.
func newAgent(n *Node) *agent.Agent {
	return agent.New(agent.Options{
		Node: n, Incarnation: n.incarnation, Cluster: n.cluster, Store: n.storage.observed, Records: n.records,
		Caches: n.caches, Traffic: n.tenants.traffic, Problems: n.problems, LogLevel: n.config.LogLevels,
		Sources: n.sources, Now: now,
		Tenant: func(name string) (agent.Tenant, error) {
			t, err := n.tenants.ByName(name)
			if err != nil {
				return agent.Tenant{}, err
			}
			return agent.Tenant{
				Name: t.Name, Space: t.Space, Limiter: t.Limiter, Traffic: t.Traffic,
				Queued: t.Sessions.Locker().Queued,
			}, nil
		},
	})
}
