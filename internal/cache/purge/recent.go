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
	mu     sync.Mutex // guards all below
	stamps [maxRecent]proto.Notification
	n      int // how many stamps were added so far
}

func (r *recent) add(stamp proto.Purge) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stamps[r.n%maxRecent] = stamp
	r.n++
}

func (r *recent) items() []proto.Notification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]proto.Notification(nil), r.stamps[:min(r.n, maxRecent)]...)
}
