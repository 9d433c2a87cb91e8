// Package record is the engine beneath every kind of versioned record: sessions, users, documents and Redis values.
//
// A node has one [Engine]. It owns the near cache and its memory budget, the staleness barrier, and the counters behind
// the metrics. A service registers a [Kind] and gets a [Table]. From then on, invalidations from peers, tenants' memory
// shares and the coherence checker cover the kind with no further wiring:
//
//	counters := record.NewTable(engine, record.Kind[*counter]{ID: 'k', Decode: decodeCounter})
//
//	entry, err := counters.Get(ctx, key, record.Want{})
//	saved, err := counters.Update(ctx, key, func(old *counter) (*record.Write[*counter], error) { ... })
//	err = engine.Txn(ctx, func(tx *record.Txn) error { ... })
//
// # Reads
//
// The age of a cache entry counts from the start of the store operation that produced it. An entry is served if it
//   - is at least as new as the version that the reader has seen,
//   - has not expired,
//   - is younger than [Options.MaxAge], and
//   - is newer than the staleness barrier, and [Options.InSync] is true.
//
// Every read checks these conditions against both the monotonic and the wall clock, so they also hold after the process
// was frozen or the machine has slept.
//
// While the store is unavailable, entries may exceed MaxAge by [Options.StaleIfError]. The other conditions still
// apply, because the store may be unreachable from this node only. [Options.ServeStale] waives the last one, for
// operators who prefer availability.
//
// A fill is a store operation whose result may be cached. An invalidation marks the open fills of its key with its
// version, and a result below that mark goes only to the readers that are already waiting. Otherwise a read that began
// before a write could put the old value back into the cache.
//
// # Writes
//
// Every write is a compare-and-swap. [Retry] is the loop around it: the first attempt may start from a cache entry,
// later ones read the store and back off. [Table.Update] and [Engine.Txn] are built on it, and [Update] extends it to
// [Uncached] records.
//
// The store may apply a write and fail to acknowledge it. The engine resolves such an ambiguous write by reading the
// record back: a [Tracked] value lists its recent writes. If the record is unchanged, the engine resends the same bytes
// with the same CAS, which the store cannot apply twice. For other values, Update calls its function again.
//
// Every write of a table is charged to [Options.Quotas] first, which may refuse it.
//
// An [Operation] extends this guarantee to a client that repeats a request, possibly on another node.
package record
