// Package gorilla keeps the sessions of github.com/gorilla/sessions in klatch, through a [Store].
//
// A save writes only the values that the request has changed. If two requests change different values, both changes are kept. If
// they change the same value, the last change wins, unless Settings.Conflict is Strict. All flashes of one key are one value.
//
// The cookie is signed. It is also encrypted if there is a second key. The ID of a session is its id in klatch, and is no secret.
package gorilla
