package console

import (
	"context"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/vitals"
)

const (
	// refreshEvery is the refresh interval of the reports, which all visitors share.
	refreshEvery = time.Second
	// reportTimeout is the timeout of the report RPC. On timeout, the node's previous report is kept.
	reportTimeout = 700 * time.Millisecond
	// maxAge is the age at which a visitor waits for fresh reports. It is reached only when no page has been open for a
	// while.
	maxAge = 2 * time.Second
	// staleAfter is how long a node may go without reporting before it is considered unresponsive.
	staleAfter = 3 * time.Second
)

// Cluster is the part of the cluster that the console uses.
type Cluster interface {
	cluster.Peers
	RemoveMember(ctx context.Context, name string) error
}

// node is a cluster member and its latest report.
type node struct {
	cluster.Member
	inspect.Report
	Reported time.Time // zero if never
	Silent   bool      // alive according to gossip, but not reporting
}

// latest returns the node's latest sample, or a zero sample if it has reported none.
func (n node) latest() vitals.Sample {
	if len(n.Samples) == 0 {
		return vitals.Sample{}
	}
	return n.Samples[len(n.Samples)-1]
}

// load is a node's activity during its latest sample.
type load struct {
	Requests              float64       // per second
	Notifications         float64       // per second, to each peer
	Cores                 float64       // CPU usage
	Latency, StoreLatency time.Duration // p99; 0 if there was no traffic
	Memory                uint64
}

func (n node) load() load {
	s, interval := n.latest(), vitals.Interval.Seconds()
	return load{
		Requests: float64(s.Requests.Count()) / interval, Notifications: float64(s.Notifications) / interval,
		Cores: s.CPU.Seconds() / interval, Memory: s.Memory,
		Latency: s.Requests.Quantile(0.99), StoreLatency: s.Store.Quantile(0.99),
	}
}

// reports caches each node's latest report. While pages are open it refreshes them in the background, so that rendering
// never blocks on a node that has just failed.
type reports struct {
	cluster Cluster
	calls   sync.WaitGroup

	mu         sync.Mutex    // guards the fields below
	refreshing chan struct{} // closed when the refresh completes; nil if none is in flight
	refreshed  time.Time
	known      map[string]node
}

// nodes returns all members, sorted by name. Membership is current; the reports are about a second old.
func (all *reports) nodes(ctx context.Context) []node {
	all.mu.Lock()
	age := time.Since(all.refreshed)
	if all.refreshing == nil && age >= refreshEvery {
		all.refreshing = make(chan struct{})
		all.calls.Go(all.refresh)
	}
	refreshing := all.refreshing
	all.mu.Unlock()
	if refreshing != nil && age >= maxAge {
		select {
		case <-refreshing:
		case <-ctx.Done():
		}
	}

	all.mu.Lock()
	defer all.mu.Unlock()
	members := all.cluster.Members()
	nodes := make([]node, len(members))
	for i, m := range members {
		nodes[i] = all.known[m.Name]
		polled := nodes[i].Alive // false if the node joined after the last refresh
		nodes[i].Member = m
		nodes[i].Silent = m.Alive && polled && time.Since(nodes[i].Reported) > staleAfter
	}
	return nodes
}

// refresh fetches a report from every live member.
func (all *reports) refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	members := all.cluster.Members()
	next := make([]node, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		next[i] = all.known[m.Name] // no lock needed: only refresh writes known, and one refresh runs at a time
		next[i].Member = m
		if m.Alive {
			calls.Go(func() { all.fetch(ctx, &next[i]) })
		}
	}
	calls.Wait()

	all.mu.Lock()
	defer all.mu.Unlock()
	all.known = make(map[string]node, len(next))
	for _, n := range next {
		all.known[n.Name] = n
	}
	close(all.refreshing)
	all.refreshing = nil
	all.refreshed = time.Now()
}

// fetch retrieves a node's report and merges it into n.
func (all *reports) fetch(ctx context.Context, n *node) {
	report, err := cluster.Call(ctx, all.cluster, n.Name, inspect.ReportMethod, n.latest().Number)
	if err != nil {
		return
	}
	report.Samples, report.Day = vitals.Join(n.Samples, report.Samples), vitals.Join(n.Day, report.Day)
	n.Report = report
	n.Reported = time.Now()
}
