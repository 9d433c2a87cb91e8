package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/vitals"
)

// row is a node with its current load.
type row struct {
	admin.Node
	load
	Listed    admin.Member // as klatch members shows it; set only on the Nodes page
	CacheRole string       // likewise
}

// listNodes lists the same nodes as klatch members. A stopped voter of the embedded store is among them, although it
// has left gossip.
func listNodes(r page.Request) (any, error) {
	reported := map[string]admin.Node{}
	for _, n := range r.Admin.Nodes(r.Context()) {
		reported[n.Name] = n
	}
	var rows []row
	roles := r.Admin.CacheRoles()
	for _, m := range r.Admin.Members() {
		n := reported[m.Name]
		n.Name = m.Name
		n.Address = m.Address
		rows = append(rows, row{Node: n, load: loadOf(n, time.Now()), Listed: m, CacheRole: roles.Of(m.Name)})
	}
	return rows, nil
}

func rowsOf(nodes []admin.Node, now time.Time) (rows []row) {
	for _, n := range nodes {
		rows = append(rows, row{Node: n, load: loadOf(n, now)})
	}
	return rows
}

// Started returns the node's start time.
func (n row) Started() time.Time { return time.UnixMilli(int64(n.Meta.Started)) }

// LogLevels returns the levels that the row offers.
func (row) LogLevels() []string { return admin.LogLevels() }

func drain(r page.Request) (page.Plan, error) {
	n, err := r.Admin.Member(r.Query.Get("node"))
	return page.Plan{
		Title: "Drain " + n.Name + "?",
		Text: "The node fails its readiness check, finishes its requests and exits. Users stay logged in. " +
			"To bring it back, restart it on its machine.",
		Do:   "Drain " + n.Name,
		Done: "The drain of " + n.Name + " has begun.",
		Run:  func() (string, error) { return "", r.Admin.Drain(r.Context(), n.Name, agent.DrainRequest{}) },
	}, err
}

func removeMember(r page.Request) (page.Plan, error) {
	name := r.Query.Get("node")
	members := r.Admin.Members()
	i := slices.IndexFunc(members, func(m admin.Member) bool { return m.Name == name })
	if i < 0 {
		return page.Plan{}, fmt.Errorf("there is no node %.40q", name)
	}
	if !members[i].Down() {
		return page.Plan{}, fmt.Errorf("node %s is alive: drain it", name)
	}
	return page.Plan{
		Title: "Remove " + name + "?",
		Text: "Do this only if the node is gone for good: after a pause or a partition, it rejoins by itself. " +
			"The other nodes stop trying to reconnect to it. If it is restarted, it joins as a new node.",
		Do:   "Remove " + name,
		Done: name + " was removed.",
		Run:  func() (string, error) { return "", r.Admin.Cluster.RemoveMember(r.Context(), name) },
	}, nil
}

func setLogLevel(r page.Request) (page.Plan, error) {
	n, err := r.Admin.Member(r.Query.Get("node"))
	level := r.Query.Get("level")
	return page.Plan{
		Title: fmt.Sprintf("Set the log level of %s to %s?", n.Name, level),
		Text:  "The node will log at this level and above. A restart restores the configured level.",
		Do:    "Set log level",
		Done:  fmt.Sprintf("The log level of %s was set to %s.", n.Name, level),
		Run: func() (string, error) {
			_, err := r.Admin.SetLogLevel(r.Context(), n.Name, level)
			return "", err
		},
	}, cmp.Or(err, admin.CheckLogLevel(level))
}

// load is a node's activity during one interval.
type load struct {
	Requests              float64       // per second
	Notifications         float64       // per second, to each peer
	CPU                   float64       // in percent of one core
	Latency, StoreLatency time.Duration // p99; 0 if there was no traffic
	Memory                uint64
}

// loadOf returns the node's share of the newest of the [totals], so that the nodes' figures add up to the cluster's.
func loadOf(n admin.Node, now time.Time) load {
	if n.Latest().Number > vitals.Number(now.Add(-reportDelay)) {
		n.Samples = n.Samples[:len(n.Samples)-1]
	}
	s, interval := n.Latest(), vitals.Interval.Seconds()
	return load{
		Requests: float64(s.Requests.Count()) / interval, Notifications: float64(s.Notifications) / interval,
		CPU: 100 * s.CPU.Seconds() / interval, Memory: s.Memory,
		Latency: s.Requests.Quantile(0.99), StoreLatency: s.Store.Quantile(0.99),
	}
}
