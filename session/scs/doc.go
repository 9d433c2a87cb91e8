// Package scs keeps the sessions of github.com/alexedwards/scs in klatch, through a [Store] for its SessionManager.
//
// scs saves a session as a whole. This store remembers the values that each request has loaded. A save finds what the request has
// changed, and merges only these changes into the newest state. If two requests put different keys, both changes are kept. If
// they put the same key, the last change wins.
//
// The store recognises a request by its context. So pass the context of the request, as LoadAndSave does. A save with another
// context overwrites the whole session.
//
// If a session ends while a request runs, the save fails with session.ErrGone.
package scs
