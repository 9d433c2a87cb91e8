package purge

import "sync/atomic"

// Stats count what a register has done since its start.
type Stats struct {
	Purged      uint64 // scopes that this node has stamped
	Applied     uint64 // new stamps that came from other nodes
	Reads       uint64 // reads of a tenant's stamps from the store
	Compactions uint64 // compactions of the stamps of a tenant: see Options.MaxGenerations
}

type counters struct {
	purged, applied, reads, compactions atomic.Uint64
}

// Stats returns the counts so far.
func (r *Register) Stats() Stats {
	s := &r.stats
	return Stats{Purged: s.purged.Load(), Applied: s.applied.Load(), Reads: s.reads.Load(), Compactions: s.compactions.Load()}
}
