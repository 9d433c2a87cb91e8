// Package gorilla provides a klatch-backed session store for github.com/gorilla/sessions.
//
//	store := gorilla.New(node.Sessions(), hashKey)
//
// A save writes only the values that the request changed, so concurrent requests that change different values do not
// overwrite each other. For the same value, the last write wins, or fails with [session.ErrConflict] under the setting
// session.conflict=strict. All flash messages under one key count as one value.
//
// Values are encoded with [encoding/gob], so register custom types with [encoding/gob.Register]. The cookie is signed,
// and also encrypted if an encryption key is given. A session's ID field holds its klatch session ID, which is not a
// secret.
package gorilla
