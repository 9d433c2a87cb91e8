package logtail

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
)

const (
	// callTimeout bounds a node's reply, which holds up the lines of all other nodes.
	callTimeout = 2 * time.Second
	// maxPositions is the number of positions above which Read drops those of departed nodes.
	maxPositions = 128
)

// readMethod returns the lines of a node after a position.
var readMethod = cluster.Method[int64, excerpt]{Name: "log.read"}

// Positions is a cursor into each node's log. The client holds it, and so can resume on any node.
type Positions map[string]int64

// Page is a batch of log lines from all nodes.
type Page struct {
	Lines  []Line    `json:"lines"`            // sorted by time
	Next   Positions `json:"next"`             // where the next page begins
	Lost   int64     `json:"lost,omitempty"`   // lines dropped since the previous page
	Silent []string  `json:"silent,omitempty"` // nodes that did not respond
}

// Register adds the RPC handler behind [Read] to mux.
func (r *Ring) Register(mux *cluster.Mux) {
	cluster.Handle(mux, readMethod, func(_ context.Context, position int64) (excerpt, error) {
		return r.after(position), nil
	})
}

// Read returns every node's lines after its position. A node without a position returns all of its buffered lines.
func Read(ctx context.Context, peers cluster.Peers, after Positions) Page {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	members := peers.Members()
	results := make([]cluster.Result[excerpt], len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		r := &results[i]
		r.Member = m.Name
		wg.Go(func() { r.Value, r.Err = cluster.Call(ctx, peers, m.Name, readMethod, after[m.Name]) })
	}
	wg.Wait()

	page := Page{Lines: []Line{}, Next: Positions{}}
	if len(after) <= maxPositions {
		maps.Copy(page.Next, after) // a node that has just started does not know all members yet
	}
	for _, r := range results {
		if r.Err != nil {
			page.Next[r.Member], page.Silent = after[r.Member], append(page.Silent, r.Member)
			continue
		}
		page.Next[r.Member], page.Lost = r.Value.End, page.Lost+r.Value.Lost
		for _, encoded := range r.Value.Lines {
			var line Line
			if err := json.Unmarshal(encoded, &line); err != nil {
				page.Lost++
				continue
			}
			line.Node = r.Member
			page.Lines = append(page.Lines, line)
		}
	}
	slices.SortStableFunc(page.Lines, func(a, b Line) int { return a.Time.Compare(b.Time) })
	return page
}
