// Package node starts and stops all parts of a klatch node.
//
// [Start] starts the parts in this order. If a part fails, Start stops the parts that have already started.
//
//  1. Read the files with tokens and certificates, and bind the HTTP listeners (node.go: start, bind).
//  2. Open the store, and read or create the secret of the cluster (store.go, clustersecret.go).
//  3. Start sessions, documents, purge stamps, tenants and the caching proxy (engine.go: start).
//  4. Join the cluster, write the record of this node to the store, and follow the change feed (engine.go: start).
//  5. Serve requests. The node becomes ready in the background (node.go: serve, becomeReady).
//
// [Node.Run] stops the parts in the opposite order. The node reports that it is not ready, waits for the load balancers, closes
// the listeners, saves all remaining changes, leaves the cluster and closes the store (node.go: stop; engine.go: leave).
//
// The settings of a node are declared in package config.
package node
