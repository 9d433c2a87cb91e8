// Package record is the engine beneath all versioned records: sessions, users, documents and those of modules.
//
// A node has one [Engine]. It owns the near cache and its memory budget, the staleness barrier, and the counters behind
// the metrics. A service registers a [Kind] and gets a [Table]. From then on, invalidations from peers and the memory
// budget cover the kind with no further wiring:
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
// While the store is unavailable, entries are served for [Options.StaleIfError], even beyond MaxAge. The other
// conditions still apply, because the store may be unreachable from this node only. [Options.ServeStale] waives the
// last one, for operators who prefer availability.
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
// An [Operation] also prevents a duplicate write when a client repeats a request, possibly on another node.
//
// A write that changes a record returns only after its invalidation has left for the peers or, with
// [Options.ConfirmWrites], after they have applied it; see [Engine.Propagate].
//
// Every write of a table is charged to [Options.Quotas] first, which may refuse it.
//
// # Replicas
//
// After the store has acknowledged a write, the writer sends the record and its CAS to its peers. A write that the
// store has not acknowledged is never sent, even if it is then found in the store. Writes that only update an access
// time or a lock are sent too, as are the tombstones of reused keys, because a peer with an old CAS would pay for a
// conflict and a read. Replicas may be lost, repeated and reordered, and arrive before or after the invalidation of the
// same write. Correctness rests on the invalidations alone.
//
// A replica is a fill that another node has performed. It comes with a time, began, on the receiver's clock, and the
// engine assumes only that the revision was the current one in the store at some moment after began. Its entry counts
// its age from began and is subject to all conditions for reads, including the barrier and InSync. What remains to be
// shown is the rule for fills: no revision is cached that is older than one that this node has seen since began.
//
// A local fill is open, and collects that evidence, from its start. A replica is unknown until it arrives, so the
// evidence has to be kept for all keys, in a fixed-size hash table of marks that does not depend on the cache. Every
// invalidation, replica, store read and local write either
//   - raises its key's mark to its version, or
//   - advances a horizon to the present, if it has no version to compare: a deletion, a missing record, a failed write.
//
// A horizon is a time up to which the evidence is incomplete. Each bucket of the table has one. When a key displaces
// another key's mark, the bucket's horizon advances to the time at which the displaced key was last seen. A second
// horizon covers all keys. It advances at [Engine.Reset] and at every staleness barrier, including the one for the
// node's first contact with a peer. Before the first barrier, no marks are kept and no replica is accepted.
//
// A replica is accepted only if began is after both horizons, and its version is not below its key's mark. Suppose that
// this node has seen a later revision or a deletion, at time s. It was committed before s, and after the moment when
// the replica's revision was current, so began < s. Either a horizon is now at least s, or the key's mark still holds
// a higher version. In both cases the replica is dropped. If the node sees it only afterwards, it replaces or drops the
// entry as usual, under the same lock. The replica's own invalidation has the same version, and so does neither.
//
// The argument makes two assumptions:
//   - Later content has a higher version, as invalidations also assume. Each write derives its version from the one
//     that it replaces, however slow the writer's clock. A key is reused only through a tombstone, and when that
//     expires, every older replica is refused for its age; see [Engine.Retention]. A rewrite that keeps the version,
//     as for a new encryption key, changes no content, and the outdated CAS costs only a conflict.
//   - All nodes use one history of the store. After a rollback, [Engine.Reset] rejects what began before it, and
//     whatever begins later sees the new history. That holds only if a failover fences the old primary.
//
// A replica stays encoded until its first use. It counts against the memory budget, and competes for it like an entry
// that was read once: the cache (W-TinyLFU) does not evict a frequently used entry for it.
//
// A replica grants nothing but a cached read and a CAS to try. If a service infers more from having an entry, such as
// that this node wrote it, the service must exclude those records with [Kind.Replicable].
//
// Records over 16 KiB and those that [Kind.Replicable] excludes are not replicated. All others are replicated for as
// long as the peers report that they use them; see ledger.
//
// # Changes without an invalidation
//
// MaxAge is long, so events cover the ways in which the store changes unannounced:
//   - An ambiguous write may land late. Its node publishes [proto.Unsettled], and for as long as the write can land, no
//     node caches a revision that it would replace; see hold.
//   - A node may die before it publishes. Its failure raises the barrier, and [Engine.NodeFailed] repeats that.
//   - The store may go back in time, which causes [Engine.Reset]. In case that is missed, a barrier also follows every
//     outage.
//
// After a barrier, each node rereads in the background the entries that it expects to use, unless the store fails or is
// slow. When an entry reaches MaxAge, the next request for it reads the store, and the result goes to the peers as a
// replica. The whole cluster thus pays for one read.
package record
