package admin

import (
	"context"
	"fmt"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/node/agent"
	"klatch/store/embedding"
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
	// FaultTolerance is how many more voters of the embedded store may fail. It is nil with any other store.
	FaultTolerance *int       `json:"faultTolerance,omitempty"`
	Cache          CacheRoles `json:"cache,omitzero"`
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
	StorePart
}

// Down reports whether the member has stopped or failed.
func (m Member) Down() bool { return m.State == Stopped || m.State == failed }

// Status returns this node's status.
func (s *Service) Status(ctx context.Context) Status {
	holders := s.Node.StoreMembers()
	return Status{
		Readiness: s.Readiness(), Members: s.members(holders), Store: s.Node.DescribeStore(ctx),
		FaultTolerance: faultTolerance(holders), Cache: s.CacheRoles(),
	}
}

// Members returns the members as [Service.Status] lists them. It does not block.
func (s *Service) Members() []Member { return s.members(s.Node.StoreMembers()) }

// members returns the members of the cluster, together with the holders of the embedded store's data.
func (s *Service) members(holders []embedding.Member) []Member {
	members := []Member{}
	for _, m := range s.Cluster.Members() {
		members = append(members, Member{
			Name: m.Name, Address: m.Address, Release: m.Meta.Release,
			HTTP: m.DialAddress(m.Meta.HTTP), Admin: m.DialAddress(m.Meta.Admin),
			State: m.StateName(), Self: m.Self,
		})
	}
	return withRoles(members, holders)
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

// controlTimeout bounds a call that controls a member.
const controlTimeout = 5 * time.Second

// Drain makes a member finish its requests and exit. It does not wait for that.
func (s *Service) Drain(ctx context.Context, member string, r agent.DrainRequest) error {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	_, err := cluster.Call(ctx, s.Cluster, member, agent.DrainMethod, r)
	return err
}

// LogLevels returns the levels that an operator can choose, starting with the most verbose.
func LogLevels() []string { return []string{"debug", "info", "warn", "error"} }

// CheckLogLevel returns an error unless level is one of [LogLevels].
func CheckLogLevel(level string) error {
	if !slices.Contains(LogLevels(), level) {
		return fmt.Errorf("there is no log level %.40q: use debug, info, warn or error", level)
	}
	return nil
}

// LogLevelChange is the result of [Service.SetLogLevel].
type LogLevelChange struct {
	Node     string `json:"node"`
	Level    string `json:"level"`
	Previous string `json:"previous"`
}

// SetLogLevel changes a member's log level until it restarts. level must have passed [CheckLogLevel].
func (s *Service) SetLogLevel(ctx context.Context, member, level string) (LogLevelChange, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	previous, err := cluster.Call(ctx, s.Cluster, member, agent.LogLevelMethod, level)
	return LogLevelChange{Node: member, Level: level, Previous: previous}, err
}
