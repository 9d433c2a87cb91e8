package node

import "klatch/internal/admin/agent"

// newAgent returns the agent that reports on n. The node's services and its cluster must exist.
func newAgent(n *Node) *agent.Agent {
	e := &n.engine
	return agent.New(agent.Options{
		Node: n, Cluster: e.cluster, Store: n.storage.observed, Records: e.records,
		Traffic: e.tenants.traffic, Problems: n.problems, Sources: e.sources, Now: now,
	})
}
