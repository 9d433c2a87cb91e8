package logtail

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"klatch/cluster"
)

const (
	// methodRead asks a node for its lines. The body is the position after which they begin.
	methodRead = "log.read"
	// askTimeout is how long a node may take to answer. The lines of the other nodes wait for it.
	askTimeout = 2 * time.Second
	// maxPositions is the number of positions above which Read forgets nodes that have left.
	maxPositions = 128
)

// Cluster is the part of the cluster that [Read] uses.
type Cluster interface {
	Members() []cluster.Member
	Ask(ctx context.Context, member, method string, body []byte) ([]byte, error)
}

// Positions say how far a client has read the log of each node. The client keeps them, so it can go on at any node.
type Positions map[string]int64

// Page is a part of the logs of all nodes.
type Page struct {
	Lines  []Line    `json:"lines"`            // sorted by time
	Next   Positions `json:"next"`             // where the next page begins
	Lost   int64     `json:"lost,omitempty"`   // how many lines were dropped since the previous page
	Silent []string  `json:"silent,omitempty"` // the nodes that have not answered
}

// Answer answers a request of [Read]. It returns false for other requests.
func (r *Ring) Answer(method string, body []byte) (reply []byte, handled bool, err error) {
	if method != methodRead {
		return nil, false, nil
	}
	position, err := strconv.ParseInt(string(body), 10, 64)
	if err != nil {
		return nil, true, fmt.Errorf("the position in the log: %w", err)
	}
	reply, err = json.Marshal(r.after(position))
	return reply, true, err
}

// Read returns the lines of all nodes after their positions. A node without a position gives all lines that it has.
func Read(ctx context.Context, nodes Cluster, after Positions) Page {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	members := nodes.Members()
	answers := make([]*excerpt[Line], len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			var answer excerpt[Line]
			reply, err := nodes.Ask(ctx, m.Name, methodRead, strconv.AppendInt(nil, after[m.Name], 10))
			if err == nil && json.Unmarshal(reply, &answer) == nil {
				answers[i] = &answer
			}
		})
	}
	asking.Wait()

	page := Page{Lines: []Line{}, Next: Positions{}}
	if len(after) <= maxPositions {
		maps.Copy(page.Next, after) // a node that has just started does not know all members yet
	}
	for i, m := range members {
		answer := answers[i]
		if answer == nil {
			page.Next[m.Name], page.Silent = after[m.Name], append(page.Silent, m.Name)
			continue
		}
		page.Next[m.Name], page.Lost = answer.End, page.Lost+answer.Lost
		for _, line := range answer.Lines {
			line.Node = m.Name
			page.Lines = append(page.Lines, line)
		}
	}
	slices.SortStableFunc(page.Lines, func(a, b Line) int { return a.Time.Compare(b.Time) })
	return page
}
