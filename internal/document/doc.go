// Package document stores documents: small records with client-chosen IDs.
//
// A [Manager] reads, writes and deletes documents on one node; all nodes share the store. As with sessions, every write
// is a compare-and-swap, and reads go through the near cache.
//
// # Tombstones
//
// Unlike session IDs, document IDs can be reused. A delete therefore replaces the record with a tombstone, an empty
// record with a higher version, and the next document with that ID gets a higher version still. Versions increase
// monotonically per ID, which lets a node recognize a delayed replica or write as stale. The store drops a tombstone
// once no node can be serving an older cache entry.
//
// # Time to live
//
// A document's record holds its expiry time, after which no node serves it. The node that wrote the document then
// writes a tombstone and notifies subscribers. If that node is down, the first node to read the document does so
// instead.
package document
