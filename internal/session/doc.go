// Package session keeps HTTP sessions for a cluster of nodes that share one store.
//
// A handler calls [From] for the session of its visitor. The middleware, [Manager.Middleware], loads the session before the
// handler runs and saves it before the answer leaves. A program that knows a session by its id uses a [Manager].
//
// # No change is lost
//
// A save writes only what the request has changed, and merges it into the newest state of the session. So two requests that set
// different values both win. Of two requests that set the same value, the last wins: use [Current.Add], [Current.Append] or
// [Current.Lock] if the new value depends on the old one. A save never brings back a session that was deleted.
//
// # Limits
//
// A session ends when no request has used it for the idle timeout, or at most a tenth of the limit later. This tolerance saves
// writes: the node does not have to store each access. The absolute timeout is exact.
package session
