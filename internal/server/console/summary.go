package console

import (
	"context"
	"encoding/json"
	"math"
	"time"
)

// Summary is the data behind the Overview page. It is served by GET /v1/overview and displayed by klatch top and klatch
// status.
type Summary struct {
	verdict
	Charts []chart       `json:"charts"`
	Nodes  []nodeSummary `json:"nodes"`
	Usage  string        `json:"usage,omitempty"` // see inspect.Report

	Unsupported map[string]uint64 `json:"unsupported,omitempty"` // likewise, summed over the nodes
}

type nodeSummary struct {
	Name  string    `json:"name"`
	State string    `json:"state"`
	Look  string    `json:"look"`           // see node.Look
	Load  *nodeLoad `json:"load,omitempty"` // nil if not reported
}

// nodeLoad is a node's latest sample.
type nodeLoad struct {
	Requests float64 `json:"requests"`          // per second
	Latency  float64 `json:"latency,omitempty"` // p99 in seconds; 0 if there were no requests
	Store    float64 `json:"store,omitempty"`   // likewise, for store operations
	Cores    float64 `json:"processors"`
	Memory   uint64  `json:"memory"`
}

// Summary returns the cluster's status. It shares the pages' cached reports, so additional callers cause no additional
// RPCs.
func (c *Console) Summary(ctx context.Context) Summary { return summarize(c.reports.nodes(ctx)) }

func summarize(nodes []node) Summary {
	recent := chartRanges[0].totals(nodes, time.Now())
	s := Summary{verdict: judge(nodes), Charts: charts(recent), Unsupported: map[string]uint64{}}
	for _, n := range nodes {
		one := nodeSummary{Name: n.Name, State: n.StateName(), Look: n.Look()}
		switch {
		case n.Silent:
			one.State = silent
		case n.Alive && len(n.Problems) > 0:
			one.State = n.Problems[0].Name
		}
		if n.Alive && !n.Silent && len(n.Samples) > 0 {
			l := n.load()
			one.Load = &nodeLoad{l.Requests, l.Latency.Seconds(), l.StoreLatency.Seconds(), l.Cores, l.Memory}
		}
		if n.Alive && n.Usage != "" {
			s.Usage = n.Usage
		}
		for name, calls := range n.Unsupported {
			s.Unsupported[name] += calls
		}
		s.Nodes = append(s.Nodes, one)
	}
	return s
}

// MarshalJSON encodes gaps as null, since JSON has no NaN.
func (l line) MarshalJSON() ([]byte, error) {
	values := make([]*float64, len(l))
	for i := range l {
		if !math.IsNaN(l[i]) {
			values[i] = &l[i]
		}
	}
	return json.Marshal(values)
}

// UnmarshalJSON decodes null as a gap.
func (l *line) UnmarshalJSON(text []byte) error {
	var values []*float64
	if err := json.Unmarshal(text, &values); err != nil {
		return err
	}
	*l = make(line, len(values))
	for i, value := range values {
		if (*l)[i] = math.NaN(); value != nil {
			(*l)[i] = *value
		}
	}
	return nil
}
