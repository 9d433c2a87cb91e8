// Package scs provides a klatch-backed session store for github.com/alexedwards/scs/v2.
//
//	sessions := scs.New()
//	sessions.Store = klatchscs.New(node.Sessions(), klatchscs.Options{})
//	sessions.ErrorFunc = klatchscs.ErrorFunc
//	handler := node.Middleware(sessions.LoadAndSave(mux))
//
// Set [Options.User], so that klatch can list and log out users.
//
// scs does not show its store the HTTP request, so klatch.Node.Middleware must tell the store which requests are
// actions, such as POSTs. A session's actions then take turns, so two clicks keep both of their changes.
//
// The store cannot see which values a handler reads, so it cannot merge requests that do overlap. A request that
// changes a value replaces the whole session, as with other stores, except for the keys in the setting
// session.independent. But a commit never undoes an action's change, or restores what a concurrent request has removed,
// or set to nil or false. Such a commit is dropped, or fails with [session.ErrConflict]; see
// docs/frameworks/go-adapters.md#scs-and-gorillasessions.
//
// The store identifies a request by its context, so always pass the request's context, as LoadAndSave does. A commit
// with any other context overwrites the whole session unchecked.
//
// The context also selects the tenant. In a cluster with tenants, requests that have not passed through the
// middleware fail with klatch.ErrTenantRequired.
//
// If a session expires or is destroyed while a request is in flight, that request's commit fails with [session.ErrGone]
// instead of resurrecting the session. If the request calls RenewToken after another request has called Destroy, its
// commit fails with [session.ErrLoggedOut], so that the new token does not undo the logout.
package scs
