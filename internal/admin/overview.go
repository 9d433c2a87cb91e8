package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
)

// Overview is the cluster's health, as served by GET /v1/overview and displayed by klatch status.
type Overview struct {
	Verdict
	Usage string `json:"usage,omitempty"` // see agent.Report

	Unsupported map[string]uint64 `json:"unsupported,omitempty"` // likewise, summed over the nodes
}

// Overview returns the cluster's status. The reports are cached, so more callers cause no more RPCs.
func (s *Service) Overview(ctx context.Context) Overview { return Summarize(s.Nodes(ctx)) }

// Summarize returns the overview of the given nodes.
func Summarize(nodes []Node) Overview {
	s := Overview{Verdict: judge(nodes), Unsupported: map[string]uint64{}}
	for _, n := range nodes {
		if n.Alive && !n.Unregistered && n.Usage != "" {
			s.Usage = n.Usage
		}
		for name, calls := range n.Unsupported {
			s.Unsupported[name] += calls
		}
	}
	return s
}

// UnsupportedCommands lists the most frequent unsupported commands with their counts, or is empty.
func (s Overview) UnsupportedCommands() string {
	const maxShown = 8
	names := slices.SortedFunc(maps.Keys(s.Unsupported), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.Unsupported[b], s.Unsupported[a]), cmp.Compare(a, b))
	})
	var shown []string
	for _, name := range names[:min(len(names), maxShown)] {
		shown = append(shown, fmt.Sprintf("%s (%d)", name, s.Unsupported[name]))
	}
	if len(names) > maxShown {
		shown = append(shown, fmt.Sprintf("%d more", len(names)-maxShown))
	}
	return enumerate(shown)
}
