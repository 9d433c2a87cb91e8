package purge

import (
	"sync"

	"klatch/proto"
)

// maxRecent limits the purge generations sent in a state exchange, to about 20 KB.
const maxRecent = 256

// recent is a ring buffer of the generations most recently issued by this node.
type recent struct {
	mu          sync.Mutex // guards the fields below
	generations [maxRecent]proto.Notification
	n           int // total added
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
