package purge

import (
	"sync"

	"klatch/proto"
)

// maxRecent is the maximum number of stamps that a node sends when it exchanges its state with another node. They take about 20
// KB.
const maxRecent = 256

// recent has the stamps that this node itself raised last.
type recent struct {
	mu          sync.Mutex // guards all below
	generations [maxRecent]proto.Notification
	n           int // how many stamps were added so far
}

func (r *recent) add(generation proto.Purge) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generations[r.n%maxRecent] = generation
	r.n++
}

func (r *recent) items() []proto.Notification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]proto.Notification(nil), r.generations[:min(r.n, maxRecent)]...)
}
