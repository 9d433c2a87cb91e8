package admin

import (
	"context"
	"fmt"

	"klatch/cluster"
	"klatch/internal/admin/agent"
)

// Readiness tells whether a node should receive requests.
type Readiness struct {
	Node     string          `json:"node"`
	Problems []agent.Problem `json:"problems"`
	Ready    bool            `json:"ready"`
	State    string          `json:"state"`
}

// Readiness returns this node's readiness. It reads only state maintained by other goroutines, so it never blocks.
func (s *Service) Readiness() Readiness {
	ready, state := s.Node.Ready()
	return Readiness{Node: s.Node.Name(), Ready: ready, State: state, Problems: agent.ActiveProblems(s.Problems)}
}

// Status is one node's view of itself and of the cluster.
type Status struct {
	Members []Member `json:"members"`
	Readiness
	Store string `json:"store"` // the store's self-description, if any
}

// Member describes a cluster member.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"` // gossip address
	HTTP    string `json:"http"`
	Admin   string `json:"admin"`
	Release string `json:"release"`
	State   string `json:"state"`
	Self    bool   `json:"self"`
}

// Status returns this node's status.
func (s *Service) Status(ctx context.Context) Status {
	status := Status{Readiness: s.Readiness(), Members: []Member{}, Store: s.Node.DescribeStore(ctx)}
	for _, m := range s.Cluster.Members() {
		status.Members = append(status.Members, Member{
			Name: m.Name, Address: m.Address, Release: m.Meta.Release,
			HTTP: m.DialAddress(m.Meta.HTTP), Admin: m.DialAddress(m.Meta.Admin),
			State: m.StateName(), Self: m.Self,
		})
	}
	return status
}

// Member returns the named member, which may have failed.
func (s *Service) Member(name string) (cluster.Member, error) {
	for _, m := range s.Cluster.Members() {
		if m.Name == name {
			return m, nil
		}
	}
	return cluster.Member{}, fmt.Errorf("there is no node %.40q", name)
}

// Drain makes a member wait for the load balancers, finish its requests and exit. It does not wait for that.
func (s *Service) Drain(ctx context.Context, member string) error {
	_, err := cluster.Call(ctx, s.Cluster, member, agent.DrainMethod, struct{}{})
	return err
}
