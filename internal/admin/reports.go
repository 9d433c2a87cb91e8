package admin

import (
	"context"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/vitals"
)

const (
	// refreshEvery is the refresh interval of the reports, which all callers share.
	refreshEvery = time.Second
	// reportTimeout is the timeout of the report RPC. On timeout, the node's previous report is kept.
	reportTimeout = 700 * time.Millisecond
	// maxAge is the age at which a caller waits for fresh reports. It is reached only after an idle period.
	maxAge = 2 * time.Second
	// staleAfter is how long a node may go without reporting before it is considered unresponsive.
	staleAfter = 3 * time.Second
)

// Node is a cluster member and its latest report.
type Node struct {
	cluster.Member
	agent.Report
	Reported time.Time // zero if never
	Silent   bool      // alive according to gossip, but not reporting
}

// Latest returns the node's latest sample, or a zero sample if it has reported none.
func (n Node) Latest() vitals.Sample {
	if len(n.Samples) == 0 {
		return vitals.Sample{}
	}
	return n.Samples[len(n.Samples)-1]
}

// reports caches each node's latest report. While they are in use, it refreshes them in the background, so that a
// caller never blocks on a node that has just failed.
type reports struct {
	calls sync.WaitGroup

	mu         sync.Mutex    // guards the fields below
	refreshing chan struct{} // closed when the refresh completes; nil if none is in flight
	refreshed  time.Time
	known      map[string]Node
}

// Nodes returns all members, sorted by name. Membership is current; the reports are about a second old.
func (s *Service) Nodes(ctx context.Context) []Node {
	all := &s.reports
	all.mu.Lock()
	age := time.Since(all.refreshed)
	if all.refreshing == nil && age >= refreshEvery {
		all.refreshing = make(chan struct{})
		all.calls.Go(func() { all.refresh(s.Cluster) })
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
	members := s.Cluster.Members()
	nodes := make([]Node, len(members))
	for i, m := range members {
		nodes[i] = all.known[m.Name]
		polled := nodes[i].Alive // false if the node joined after the last refresh
		nodes[i].Member = m
		nodes[i].Silent = m.Alive && polled && time.Since(nodes[i].Reported) > staleAfter
	}
	return nodes
}

// refresh fetches a report from every live member.
func (all *reports) refresh(peers cluster.Peers) {
	ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
	defer cancel()
	members := peers.Members()
	next := make([]Node, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		next[i] = all.known[m.Name] // no lock needed: only refresh writes known, and one refresh runs at a time
		next[i].Member = m
		if m.Alive {
			calls.Go(func() { next[i].fetch(ctx, peers) })
		}
	}
	calls.Wait()

	all.mu.Lock()
	defer all.mu.Unlock()
	all.known = make(map[string]Node, len(next))
	for _, n := range next {
		all.known[n.Name] = n
	}
	close(all.refreshing)
	all.refreshing = nil
	all.refreshed = time.Now()
}

// fetch retrieves a node's report and merges it into n.
func (n *Node) fetch(ctx context.Context, peers cluster.Peers) {
	report, err := cluster.Call(ctx, peers, n.Name, agent.ReportMethod, n.Latest().Number)
	if err != nil {
		return
	}
	report.Samples = vitals.Join(n.Samples, report.Samples)
	n.Report = report
	n.Reported = time.Now()
}
