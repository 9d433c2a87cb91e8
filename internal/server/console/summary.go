package console

import "context"

// Summary is the cluster's health, as served by GET /v1/overview and displayed by klatch status.
type Summary struct {
	verdict
	Usage string `json:"usage,omitempty"` // see inspect.Report

	Unsupported map[string]uint64 `json:"unsupported,omitempty"` // likewise, summed over the nodes
}

// Summary returns the cluster's status. It shares the pages' cached reports, so additional callers cause no additional
// RPCs.
func (c *Console) Summary(ctx context.Context) Summary { return summarize(c.reports.nodes(ctx)) }

func summarize(nodes []node) Summary {
	s := Summary{verdict: judge(nodes), Unsupported: map[string]uint64{}}
	for _, n := range nodes {
		if n.Alive && n.Usage != "" {
			s.Usage = n.Usage
		}
		for name, calls := range n.Unsupported {
			s.Unsupported[name] += calls
		}
	}
	return s
}
