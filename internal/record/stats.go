package record

import "sync/atomic"

type counters struct {
	hits, misses, joins, invalidated, barriers, revalidated atomic.Uint64

	replicasWithheld, replicasAccepted, replicasDropped, replicasUsed atomic.Uint64
}

// Stats describes the near cache, summed over all kinds.
type Stats struct {
	Hits        uint64 // reads served from memory
	Misses      uint64 // reads that needed the store
	Joins       uint64 // misses that shared another caller's read
	Invalidated uint64 // entries dropped by invalidations
	Barriers    uint64 // times the staleness barrier was raised
	Revalidated uint64 // records read in the background
	Bytes       uint64 // memory in use
	Entries     int    // approximate

	ReplicasWithheld uint64 // not sent, because the peers use too few
	ReplicasAccepted uint64
	ReplicasDropped  uint64 // received, but possibly stale or already cached
	ReplicasUsed     uint64 // accepted, and then decoded for a request
}

// Stats returns a snapshot of the cache statistics.
func (e *Engine) Stats() Stats {
	bytes, entries := e.memory.size()
	return Stats{
		Hits:        e.stats.hits.Load(),
		Misses:      e.stats.misses.Load(),
		Joins:       e.stats.joins.Load(),
		Invalidated: e.stats.invalidated.Load(),
		Barriers:    e.stats.barriers.Load(),
		Revalidated: e.stats.revalidated.Load(),
		Bytes:       bytes,
		Entries:     entries,

		ReplicasWithheld: e.stats.replicasWithheld.Load(),
		ReplicasAccepted: e.stats.replicasAccepted.Load(),
		ReplicasDropped:  e.stats.replicasDropped.Load(),
		ReplicasUsed:     e.stats.replicasUsed.Load(),
	}
}
