package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/vitals"
)

// row is one node on the Nodes page.
type row struct {
	node
	Cores                 float64 // CPU usage, in cores
	Memory                uint64
	Requests              float64       // per second
	Latency, StoreLatency time.Duration // p99; 0 if there was no traffic
	Delays                []delay       // to each peer
}

type delay struct {
	To   string
	Time time.Duration // 0 if unknown
}

func (c *Console) nodes(r *http.Request) (any, error) {
	nodes := c.reports.look(r.Context())
	rows := make([]row, len(nodes))
	for i, n := range nodes {
		rows[i].node = n
		if count := len(n.Samples); count > 0 && n.Alive {
			last := n.Samples[count-1]
			rows[i].Cores, rows[i].Memory = last.CPU.Seconds()/vitals.Interval.Seconds(), last.Memory
			rows[i].Latency, rows[i].StoreLatency = last.Requests.Quantile(0.99), last.Store.Quantile(0.99)
			rows[i].Requests = float64(last.Requests.Count()) / vitals.Interval.Seconds()
		}
		for _, other := range nodes {
			if other.Name != n.Name {
				rows[i].Delays = append(rows[i].Delays, delay{other.Name, n.Report.Delays[other.Name]})
			}
		}
	}
	return struct {
		Rows   []row
		Levels []string
	}{rows, levels}, nil
}

// Started returns the node's start time.
func (n node) Started() time.Time { return time.UnixMilli(int64(n.Meta.Started)) }

// levels lists the selectable log levels.
var levels = []string{"debug", "info", "warn", "error"}

// member returns the node named in the query.
func (c *Console) member(query url.Values) (node, error) {
	name := query.Get("node")
	nodes := c.reports.look(context.Background())
	i := slices.IndexFunc(nodes, func(n node) bool { return n.Name == name })
	if i < 0 {
		return node{}, fmt.Errorf("there is no node %.40q", name)
	}
	return nodes[i], nil
}

func (c *Console) confirmDrain(query url.Values) (question, error) {
	n, err := c.member(query)
	return question{
		Title: "Drain " + n.Name + "?",
		Text: "The node fails its readiness check, finishes its requests and exits. Users stay logged in. " +
			"To bring it back, restart it on its machine.",
		Do: "Drain " + n.Name,
	}, err
}

func (c *Console) drain(ctx context.Context, query url.Values) (string, error) {
	_, err := cluster.Call(ctx, c.Cluster, query.Get("node"), inspect.DrainMethod, struct{}{})
	return "", err
}

func (c *Console) confirmRemove(query url.Values) (question, error) {
	n, err := c.member(query)
	if err == nil && n.Alive {
		err = fmt.Errorf("node %s is alive: drain it", n.Name)
	}
	return question{
		Title: "Remove " + n.Name + "?",
		Text: "The other nodes stop trying to reconnect to it. Do this only if it is gone for good. " +
			"If it is restarted, it joins as a new node.",
		Do: "Remove " + n.Name,
	}, err
}

func (c *Console) removeMember(ctx context.Context, query url.Values) (string, error) {
	return "", c.Cluster.RemoveMember(ctx, query.Get("node"))
}

func (c *Console) confirmLogLevel(query url.Values) (question, error) {
	n, err := c.member(query)
	level := query.Get("level")
	if err == nil && !slices.Contains(levels, level) {
		err = fmt.Errorf("there is no level %.40q", level)
	}
	return question{
		Title: fmt.Sprintf("Set the log level of %s to %s?", n.Name, level),
		Text:  "The node will log at this level and above. A restart restores the configured level.",
		Do:    "Set log level",
	}, err
}

func (c *Console) setLogLevel(ctx context.Context, query url.Values) (string, error) {
	_, err := cluster.Call(ctx, c.Cluster, query.Get("node"), inspect.LogLevelMethod, query.Get("level"))
	return "", err
}
