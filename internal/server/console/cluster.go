package console

import (
	"context"
	"maps"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/vitals"
)

const (
	// refreshEvery is how old reports may be. All visitors share them.
	refreshEvery = time.Second
	// askTimeout is how long a node may take to report. Its last report stays in use.
	askTimeout = 700 * time.Millisecond
	// maxAge is how old reports become only if no page was open for a while. The next visitor then waits for new ones.
	maxAge = 2 * time.Second
	// staleAfter is when a node counts as one that does not answer.
	staleAfter = 3 * time.Second
)

// Cluster is the part of the cluster that the console uses.
type Cluster interface {
	cluster.Peers
	Forget(ctx context.Context, name string) error
}

// node is one member of the cluster, and what it has reported.
type node struct {
	cluster.Member
	inspect.Report
	Reported time.Time // zero: never
	Silent   bool      // the node is a live member, but does not report
}

// reports has the last report of each node. While pages are open, it asks for new ones in the background, so that no page waits for a node
// that has just died.
type reports struct {
	cluster Cluster
	asking  sync.WaitGroup

	mu         sync.Mutex    // guards the rest
	refreshing chan struct{} // closed when the nodes have reported; nil: they are not asked now
	refreshed  time.Time
	known      map[string]node
}

// look returns all members, sorted by name. It shows at once which ones have vanished; their reports are about a second old.
func (all *reports) look(ctx context.Context) []node {
	all.mu.Lock()
	age := time.Since(all.refreshed)
	if all.refreshing == nil && age >= refreshEvery {
		all.refreshing = make(chan struct{})
		all.asking.Go(all.refresh)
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
		asked := nodes[i].Alive // false for a node that has joined since the last refresh
		nodes[i].Member = m
		nodes[i].Silent = m.Alive && asked && time.Since(nodes[i].Reported) > staleAfter
	}
	return nodes
}

// refresh asks each live member for its report.
func (all *reports) refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	all.mu.Lock()
	before := maps.Clone(all.known)
	all.mu.Unlock()

	members := all.cluster.Members()
	next := make([]node, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		next[i] = before[m.Name]
		next[i].Member = m
		if m.Alive {
			asking.Go(func() { all.ask(ctx, &next[i]) })
		}
	}
	asking.Wait()

	all.mu.Lock()
	defer all.mu.Unlock()
	all.known = make(map[string]node, len(next))
	for _, n := range next {
		all.known[n.Name] = n
	}
	close(all.refreshing)
	all.refreshing, all.refreshed = nil, time.Now()
}

// ask adds a new report to what is known about a node.
func (all *reports) ask(ctx context.Context, n *node) {
	last := int64(0)
	if len(n.Samples) > 0 {
		last = n.Samples[len(n.Samples)-1].Number
	}
	report, err := cluster.Call(ctx, all.cluster, n.Name, inspect.ReportMethod, last)
	if err != nil {
		return
	}
	report.Samples = vitals.Join(n.Samples, report.Samples)
	n.Report, n.Reported = report, time.Now()
}
