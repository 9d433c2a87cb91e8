// Package sessiondb keeps session records in the store that a cluster's nodes share. It knows nothing of net/http: the
// middleware in package session, the HTTP API and the adapters are built on it.
//
// A [Manager] loads, commits, rotates and deletes the sessions of one tenant. A loaded [Session] is one request's view:
// an immutable revision plus the request's changes. A commit applies these changes to the latest revision with a
// compare-and-swap, so concurrent requests merge instead of overwriting each other.
//
// The [Locker] serializes the requests of one session with leases, and the [UserIndex] tracks and revokes the sessions
// of a user.
package sessiondb
