package admin

import "context"

// Overview is the cluster's health, as served by GET /v1/overview and displayed by klatch status.
type Overview struct {
	Verdict
	Usage string `json:"usage,omitempty"` // see agent.Report
}

// Overview returns the cluster's status. The reports are cached, so more callers cause no more RPCs.
func (s *Service) Overview(ctx context.Context) Overview { return Summarize(s.Nodes(ctx)) }

// Summarize returns the overview of the given nodes.
func Summarize(nodes []Node) Overview {
	s := Overview{Verdict: judge(nodes)}
	for _, n := range nodes {
		if n.Alive && !n.Unregistered && n.Usage != "" {
			s.Usage = n.Usage
		}
	}
	return s
}
