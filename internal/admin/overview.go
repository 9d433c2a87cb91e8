package admin

import (
	"cmp"
	"context"
	"slices"

	"klatch/internal/node/agent"
)

// Overview is the cluster's health, as served by GET /v1/overview and displayed by klatch status.
type Overview struct {
	Verdict
	Usage    string             `json:"usage,omitempty"` // see agent.Report
	Sessions agent.SessionCount `json:"sessions"`
	// Unchecked names the tenants whose recent saves named no snapshot, in order. That does not affect the verdict.
	Unchecked []string `json:"unchecked,omitempty"`
	// Racing likewise names the tenants that have had a conflict over an attribute in the last hour.
	Racing []string `json:"racing,omitempty"`
}

// Overview returns the cluster's status. The reports are cached, so more callers cause no more RPCs.
func (s *Service) Overview(ctx context.Context) Overview { return Summarize(s.Nodes(ctx)) }

// Summarize returns the overview of the given nodes.
func Summarize(nodes []Node) Overview {
	s := Overview{Verdict: judge(nodes), Sessions: countSessions(nodes)}
	for _, n := range nodes {
		if n.Alive && !n.Unregistered {
			s.Usage = cmp.Or(n.Usage, s.Usage)
			s.Unchecked = append(s.Unchecked, n.Unchecked...)
			s.Racing = append(s.Racing, n.Racing...)
		}
	}
	slices.Sort(s.Unchecked)
	s.Unchecked = slices.Compact(s.Unchecked)
	slices.Sort(s.Racing)
	s.Racing = slices.Compact(s.Racing)
	return s
}

// countSessions returns the newest count of the store. If no node has one, as on Couchbase, where counting takes a
// scan, it adds up the sessions that the nodes have written.
func countSessions(nodes []Node) agent.SessionCount {
	var stored, written agent.SessionCount
	for _, n := range nodes {
		switch {
		case !n.Alive || n.Unregistered:
		case n.Sessions.Counted.IsZero():
			written.Count += n.Sessions.Count
		case n.Sessions.Counted.After(stored.Counted):
			stored = n.Sessions
		}
	}
	if stored.Counted.IsZero() {
		return written
	}
	return stored
}
