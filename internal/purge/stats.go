package purge

import "sync/atomic"

// Stats holds a register's cumulative counters.
type Stats struct {
	Purged      uint64 // scopes purged by this node
	Applied     uint64 // new generations received from peers
	Reads       uint64 // reads of a tenant's record
	Compactions uint64 // see Options.MaxGenerations
}

type counters struct {
	purged, applied, reads, compactions atomic.Uint64
}

// Stats returns a snapshot of the counters.
func (r *Register) Stats() Stats {
	s := &r.stats
	return Stats{
		Purged: s.purged.Load(), Applied: s.applied.Load(),
		Reads: s.reads.Load(), Compactions: s.compactions.Load(),
	}
}
