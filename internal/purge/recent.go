package purge

import (
	"slices"
	"sync"

	"klatch/proto"
)

// maxRecent limits the purge generations sent in a state exchange, to about 20 KB.
const maxRecent = 256

// recent holds the generations most recently issued by this node, oldest first.
type recent struct {
	mu          sync.Mutex // guards generations
	generations []proto.Notification
}

func (r *recent) add(generations []proto.Notification) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := append(r.generations, generations...)
	r.generations = all[max(len(all)-maxRecent, 0):]
}

func (r *recent) items() []proto.Notification {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.generations)
}
