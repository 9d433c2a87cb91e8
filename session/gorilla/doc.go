// Package gorilla provides a klatch-backed session store for github.com/gorilla/sessions.
//
//	store := gorilla.New(node.Sessions(), hashKey)
//
// Set [Store.User], so that klatch can list and log out users.
//
// The store cannot see which values a handler reads, so it cannot merge concurrent requests safely. A request that
// changes a value replaces the whole session, as with other stores, except for the keys in the setting
// session.independent. But a save never restores what a concurrent request has deleted, or set to nil or false. Such a
// save is dropped, or fails with [session.ErrConflict]; see docs/how-to/session-adapters.md.
//
// Values are encoded with [encoding/gob], so register custom types with [encoding/gob.Register]. The cookie is signed,
// and also encrypted if an encryption key is given. A session's ID field holds its klatch session ID, which is not a
// secret.
package gorilla
