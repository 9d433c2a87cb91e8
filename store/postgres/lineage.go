package postgres

import (
	"sync"
	"time"
)

// incarnation identifies one run of a primary.
type incarnation struct {
	started int64 // Unix microseconds
}

// lineage notices when the primary restarts or fails over. Connections do not show this, because a pooler keeps them open. So every
// transaction reports the incarnation that it ran on. It is safe for concurrent use.
type lineage struct {
	mu                sync.Mutex // guards all below
	current, previous incarnation
	failovers         uint64
}

// observe records a response of the server.
func (h *lineage) observe(started time.Time) {
	seen := incarnation{started.UnixMicro()}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.current == incarnation{}:
		h.current = seen
	case seen != h.current && seen != h.previous: // a response of the previous primary may arrive late
		h.current, h.previous = seen, h.current
		h.failovers++
	}
}

// changes returns how often the incarnation has changed.
func (h *lineage) changes() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failovers
}
