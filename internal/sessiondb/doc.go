// Package sessiondb keeps session records in the store that a cluster's nodes share. It knows nothing of net/http: the
// middleware in package session, the HTTP API and the adapters are built on it.
//
// A [Manager] loads, commits, rotates and deletes the sessions of one tenant. A loaded [Session] is one request's view:
// an immutable revision plus the request's reads and changes. A commit validates the reads against the latest revision,
// and applies the changes with a compare-and-swap, so requests that do not depend on each other merge.
//
// The [Locker] serializes the requests of one session with leases, the [UserIndex] tracks and revokes the sessions of a
// user, and [Listeners] queue the sessions that have ended.
//
// # Where to read
//
// From the top down. No part refers to one above it.
//
//   - Entry points: load.go, save.go, login.go, delete.go, logoutall.go, remember.go and visit.go. They gather what
//     a rule needs.
//   - Locker, UserIndex and Listeners.
//   - table.go reads records. write.go has the one loop that commits them, and remind.go adds the reminders.
//   - Package rules decides, without I/O. entry.go converts between its types and those of the record engine.
package sessiondb
