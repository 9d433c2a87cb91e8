// Package scs provides a klatch-backed session store for github.com/alexedwards/scs/v2.
//
//	sessions := scs.New()
//	sessions.Store = klatchscs.New(node.Sessions(), klatchscs.Options{})
//	sessions.ErrorFunc = klatchscs.ErrorFunc
//
// scs saves a session as one blob, so with other stores concurrent requests overwrite each other. This store remembers
// what each request loaded and merges only that request's changes into the latest state. Requests that put different
// keys do not interfere; for the same key, the last write wins.
//
// The store identifies a request by its context, so always pass the request's context, as LoadAndSave does. A commit
// with any other context overwrites the whole session.
//
// The context also selects the tenant. In a cluster with tenants, put klatch.Node.Middleware around LoadAndSave, or
// requests fail with klatch.ErrTenantRequired.
//
// If a session expires or is destroyed while a request is in flight, that request's commit fails with [session.ErrGone]
// instead of resurrecting it. Nor does RenewToken undo another request's Destroy: that commit fails with
// [session.ErrLoggedOut].
package scs
