// Package sessiondb implements HTTP sessions for a cluster of nodes that share one store. Package klatch/session is its
// public API and documents the behavior that applications see; the node, the servers and the adapters use this one.
//
// A [Manager] loads, commits, rotates and deletes the sessions of one tenant. A loaded [Session] is one request's view:
// an immutable revision plus the request's changes. A commit applies these changes to the latest revision with a
// compare-and-swap, so concurrent requests merge instead of overwriting each other.
//
// The [Locker] serializes the requests of one session with leases, and the [UserIndex] tracks and revokes the sessions
// of a user. [Middleware] connects a Manager to net/http and hands each handler a [Current].
package sessiondb
