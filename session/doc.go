// Package session provides HTTP sessions that all nodes of a klatch cluster share.
//
// Wrap your handler in klatch.Node.Middleware and call [From] to get the session of a request:
//
//	func count(w http.ResponseWriter, r *http.Request) {
//		fmt.Fprintln(w, "visit", session.From(r).Add("visits", 1))
//	}
//
// The middleware loads the session on first use and saves it before the first byte of the response is sent.
// Values are stored as JSON; read them with [Get] or a shorthand such as [Current.String]. Code that runs outside a
// request, such as a background job or an admin tool, addresses sessions by ID through a [Manager].
//
// # Concurrent requests
//
// The actions of a session, its requests with the method POST, PUT, PATCH or DELETE, take turns. One that uses the
// session while another has the turn waits for up to eight seconds, and then sees the other's changes. So two clicks
// that add to a cart keep both items, even on different nodes.
//
// Other requests overlap. A save merges the request's changes into the latest state if nothing that the request has
// read has changed. Otherwise one of the two loses: the save overwrites the other request's changes, is dropped, or
// fails with [ErrConflict]; docs/topics/concurrent-requests.md has the rule. [Current.Add] and [Current.Append] lose
// nothing if the key is not read. Use [Current.Lock] for side effects that must not repeat, such as a payment. A save
// never resurrects a deleted session.
//
// # Timeouts
//
// A session expires after its idle timeout without a request, or at its absolute timeout, whichever comes first. The
// absolute timeout is exact. The idle timeout may be exceeded by up to 10%, which spares the node a store write for
// every request.
//
// # Security
//
// The cookie holds a random secret that is never stored or logged. The session ID is a hash of that secret; it grants
// no access, so it is safe in logs and URLs. [Current.Login] replaces the secret to prevent session fixation.
package session
