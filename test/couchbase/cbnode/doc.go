// Package cbnode is a mock Couchbase node for tests. It serves one in-memory bucket on loopback, over the real wire
// protocol.
//
// It implements what gocb needs to store documents, and supports fault injection: a test can freeze the node, or stop
// it and restart it with the same ports and data. A [Hook] decides what happens to each request. To start a node:
//
//	node, err := cbnode.Start(cbnode.Options{})
//	if err != nil {
//		t.Fatal(err)
//	}
//	t.Cleanup(node.Close)
//	cluster, err := gocb.Connect(node.ConnectionString(), …)
//
// # Compatibility with Couchbase Server 7
//
// Status codes, key and value size limits, and the semantics of CAS, expiry and locks match the real server. Where the
// server may behave in several ways, the node picks the one that is hardest on clients. For example, every touch
// changes the CAS.
//
// # Limitations
//
// There is only one node, so there are no replicas and no rebalancing, and every write is immediately durable;
// [Node.Replicate] only simulates a failover. TLS, compression, queries, counters and append are not
// supported. Sub-document commands can only read a document with its expiry. A new collection is usable immediately,
// whereas a real cluster takes a moment to propagate it.
package cbnode
