// Package gorilla provides a klatch-backed session store for github.com/gorilla/sessions.
//
//	store := gorilla.New(node.Sessions(), hashKey)
//
// Set [Store.User], so that klatch can list and log out users.
//
// The actions of a session, such as POSTs, take turns from Get to Save, so two clicks keep both of their changes. If
// the handler is wrapped in klatch.Node.Middleware, an action keeps its turn even after its client has disconnected.
//
// The store cannot see which values a handler reads, so it cannot merge requests that do overlap. A request that
// changes a value replaces the whole session, as with other stores, except for the keys in the setting
// session.independent. But a save never undoes an action's change, or restores what a concurrent request has deleted,
// or set to nil or false. Such a save is dropped, or fails with [session.ErrConflict]; see
// docs/frameworks/go-adapters.md#scs-and-gorillasessions.
//
// Values are encoded with [encoding/gob], so register custom types with [encoding/gob.Register]. The cookie is signed,
// and also encrypted if an encryption key is given. A session's ID field holds its klatch session ID, which is not a
// secret.
package gorilla
