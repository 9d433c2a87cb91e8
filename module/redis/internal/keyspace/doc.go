// Package keyspace implements the Redis data model: strings and collections under client-chosen keys.
//
// All writes go through a [Txn], an optimistic transaction. It buffers its changes and commits them atomically, and is
// retried if another client has modified one of its values. To the store, a single command, a pipeline, MULTI and a
// script all look the same. Transactions with overlapping keys share a commit (queue.go), and a node needs a permit for
// contended ones (permit.go). Each node publishes the messages of its transactions on a key in commit order
// (sequencer.go).
//
// Hashes, sets, sorted sets and lists are all a [Collection]. A large one is a tree of pages whose root is the key's
// record, so that every write to it still writes that record.
//
// As with documents, a delete writes a tombstone, because keys are reused and a key's versions must increase
// monotonically.
//
// Keys count against their tenant's quota. [Manager.Reclaim] measures them, evicts by the tenant's policy, and shrinks
// expired values to tombstones. In a crowded store it deletes them instead; see [record.Table.Discard].
//
// Key names often contain secrets, since session libraries embed the cookie value in them. A record's key therefore
// holds only the name's prefix and a hash. See [recordID].
package keyspace
