package console

import (
	"fmt"
	"slices"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
)

// row is one node on the Nodes page.
type row struct {
	node
	load
	Delays map[string]time.Duration // to each peer; 0 if unknown
}

func (r request) nodes() (any, error) {
	nodes := r.reports.nodes(r.ctx)
	var rows []row
	for _, n := range nodes {
		delays := map[string]time.Duration{}
		for _, other := range nodes {
			delays[other.Name] = n.Delays[other.Name]
		}
		delete(delays, n.Name)
		rows = append(rows, row{n, n.load(), delays})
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

// member returns the member named in the query.
func (r request) member() (cluster.Member, error) {
	name := r.query.Get("node")
	for _, m := range r.Cluster.Members() {
		if m.Name == name {
			return m, nil
		}
	}
	return cluster.Member{}, fmt.Errorf("there is no node %.40q", name)
}

func (r request) drain() (plan, error) {
	n, err := r.member()
	return plan{
		Title: "Drain " + n.Name + "?",
		Text: "The node fails its readiness check, finishes its requests and exits. Users stay logged in. " +
			"To bring it back, restart it on its machine.",
		Do: "Drain " + n.Name,
		run: func() (string, error) {
			_, err := cluster.Call(r.ctx, r.Cluster, n.Name, inspect.DrainMethod, struct{}{})
			return "", err
		},
	}, err
}

func (r request) removeMember() (plan, error) {
	n, err := r.member()
	if n.Alive {
		err = fmt.Errorf("node %s is alive: drain it", n.Name)
	}
	return plan{
		Title: "Remove " + n.Name + "?",
		Text: "The other nodes stop trying to reconnect to it. Do this only if it is gone for good. " +
			"If it is restarted, it joins as a new node.",
		Do:  "Remove " + n.Name,
		run: func() (string, error) { return "", r.Cluster.RemoveMember(r.ctx, n.Name) },
	}, err
}

func (r request) setLogLevel() (plan, error) {
	n, err := r.member()
	level := r.query.Get("level")
	if err == nil && !slices.Contains(levels, level) {
		err = fmt.Errorf("there is no level %.40q", level)
	}
	return plan{
		Title: fmt.Sprintf("Set the log level of %s to %s?", n.Name, level),
		Text:  "The node will log at this level and above. A restart restores the configured level.",
		Do:    "Set log level",
		run: func() (string, error) {
			_, err := cluster.Call(r.ctx, r.Cluster, n.Name, inspect.LogLevelMethod, level)
			return "", err
		},
	}, err
}
