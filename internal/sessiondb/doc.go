// Package sessiondb loads, saves, logs in and deletes the sessions in the store that a cluster's nodes share. It knows
// nothing of net/http: the middleware in package session, the HTTP API and the adapters are built on it.
//
// A [Manager] acts for one tenant. A loaded [Session] is one request's view: an immutable revision plus the request's
// reads and changes. A commit validates the reads against the latest revision, and applies the changes with a
// compare-and-swap, so requests that do not depend on each other merge. The entry points are load.go, save.go,
// login.go, delete.go and lock.go. They gather what a rule needs.
//
// # The packages below
//
// Each has one subject, and imports only those in lower rows:
//
//	remember, turns                    remember tokens; a request's turn. They use this package.
//	replay                             repeats logouts after a rollback
//	browse, logoutall                  listings for operators; the logout of everyone
//	sessiondb                          this package
//	locks, users, listeners            locks and their timeouts; a user's sessions and their limit; ended sessions
//	inflight, reports                  keeps running requests' sessions alive; lists conflicts and waits
//	table                              reads and commits the records, and ends expired sessions
//	journal, reminder                  recent logouts; the queues of the listeners
//	rules                              decides what is written, without I/O
//	actions, races                     who waits for a turn; routes and their conflicts
//
// Most of them are handles around a [table.Scope], as in users.Of(manager.Scope).
package sessiondb
