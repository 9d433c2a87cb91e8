// Package cbnode simulates a Couchbase cluster for tests. It serves one bucket on loopback, over the real wire
// protocol, and implements only the commands that klatch and gocb send.
//
// A test can crash, freeze or fail over each [Server], and partition, rebalance or fill the [Cluster]. A [Hook] decides
// what happens to each request.
//
// # Model
//
// The statuses are those of the data service of Couchbase Server 7.6. Each vBucket has a sequence of writes, and two
// positions in it: how far it has been persisted, and how far it has been replicated. Both lag, each vBucket by a
// different amount. A restart after a crash rolls a vBucket back to the first position, and a failover to the second.
// A durable write stays invisible until a majority of the copies is reachable, and then advances the positions that its
// level requires. A deletion leaves a tombstone, which range scans read and skip; see [Cluster.Scanned].
//
// # Limitations
//
// All replicas of a vBucket share one position, and have no disks of their own. So a write is never lost by two faults
// in a row that it would survive separately. Servers do not announce a new cluster map, so clients must poll. A new
// collection is usable immediately. Disks never stall; if they did, a full bucket would refuse deletions too.
package cbnode
