package timeline

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"klatch/proto"
)

// With these limits, a whole history fits in one RPC request.
const (
	maxObservations = 300 // see keepLatest
	maxNameBytes    = 32
	maxTextBytes    = 200
)

// maxAhead is how far in the future an observation may be. Those from a clock that is years ahead would never be
// evicted.
const maxAhead = time.Hour

// observation is an event as one node saw it.
type observation struct {
	At      int64        `json:"at"` // Unix milliseconds
	Kind    Kind         `json:"kind"`
	By      string       `json:"by,omitempty"` // the observer; empty for Joined and Left, on which all agree
	Member  proto.Sender `json:"member"`       // zero for a problem, which is the observer's own
	Problem string       `json:"problem,omitempty"`
	Text    string       `json:"text,omitempty"`

	number uint64 // counts this node's own observations from 1; zero for the others
}

func (o observation) isValid(now time.Time) bool {
	return o.At > 0 && o.At < now.Add(maxAhead).UnixMilli() && len(o.Text) <= maxTextBytes &&
		max(len(o.By), len(o.Member.Node), len(o.Problem)) <= maxNameBytes &&
		slices.Contains([]Kind{Joined, Left, Failed, Reachable, Problem, Resolved}, o.Kind)
}

// identity returns a value that is equal for duplicates.
func (o observation) identity() observation {
	o.number = 0
	if o.Kind == Left { // an incarnation leaves only once
		o.At = 0
	}
	return o
}

// compare orders observations by time, and breaks ties in the same way on all nodes.
func (o observation) compare(other observation) int {
	return cmp.Or(
		cmp.Compare(o.At, other.At),
		cmp.Compare(o.Kind, other.Kind),
		cmp.Compare(o.Member.Node, other.Member.Node),
		cmp.Compare(o.Problem, other.Problem),
		cmp.Compare(o.By, other.By),
	)
}

// history is a bounded set of observations, which may arrive repeatedly and in any order. It evicts the oldest first,
// so a failure never outlasts the observation that revises it. It is safe for concurrent use.
type history struct {
	mu       sync.Mutex    // guards the fields below
	all      []observation // oldest first
	recorded uint64        // the number of the latest own observation
}

// record adds an observation that this node has to send to its peers.
func (h *history) record(o observation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recorded++
	o.number = h.recorded
	h.add(o)
}

// merge adds observations that come from other nodes. It skips invalid ones, and the kinds of a later release.
func (h *history) merge(now time.Time, received ...observation) {
	received = slices.DeleteFunc(received, func(o observation) bool { return !o.isValid(now) })
	h.mu.Lock()
	defer h.mu.Unlock()
	h.add(received...)
}

// add keeps the earliest of any duplicates. The caller holds the lock.
func (h *history) add(more ...observation) {
	all := slices.Concat(h.all, more)
	slices.SortStableFunc(all, observation.compare)
	seen := make(map[observation]bool, len(all))
	all = slices.DeleteFunc(all, func(o observation) bool {
		duplicate := seen[o.identity()]
		seen[o.identity()] = true
		return duplicate
	})
	h.all = keepLatest(all, maxObservations, func(o observation) bool { return o.Problem != "" })
}

// since returns all observations if cursor is zero, and otherwise those that this node has recorded since the call that
// returned the cursor.
func (h *history) since(cursor uint64) (found []observation, next uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if cursor > h.recorded {
		return nil, cursor
	}
	for _, o := range h.all {
		if o.number >= cursor {
			found = append(found, o)
		}
	}
	return found, h.recorded + 1
}

// hasFailed reports whether member has failed, according to the named observer's latest observation of it.
func (h *history) hasFailed(member proto.Sender, by string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, o := range slices.Backward(h.all) {
		if o.Member == member && o.By == by {
			return o.Kind == Failed
		}
	}
	return false
}

// keepLatest returns the last n items about problems and the last n others, in their order. With a common limit, a
// problem that comes and goes all night would evict the failure of a node. The result is never nil.
func keepLatest[T any](items []T, n int, isProblem func(T) bool) []T {
	kept := make([]T, 0, min(len(items), 2*n))
	counts := map[bool]int{}
	for _, item := range slices.Backward(items) {
		class := isProblem(item)
		if counts[class] < n {
			counts[class]++
			kept = append(kept, item)
		}
	}
	slices.Reverse(kept)
	return kept
}
