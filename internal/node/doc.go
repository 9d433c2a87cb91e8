// Package node composes the components of a klatch node and manages their lifecycle. It links no server: listeners are
// attached through the [Servers] interface.
//
// [Start] proceeds in this order. If a step fails, it undoes the earlier ones.
//
//  1. Validate the configuration, and let the servers bind their addresses.
//  2. Open and identify the store, and load or create the cluster secret (storage.go, clustersecret.go).
//  3. Start the services, join the cluster, and register the node in the store (engine.go).
//  4. Let the servers accept requests. The node becomes ready in the background.
//
// [Node.Run] performs the graceful shutdown: it reports not ready, waits for the load balancers, closes the listeners,
// flushes pending writes, leaves the cluster, hands over its part of the store, and closes the store.
package node
