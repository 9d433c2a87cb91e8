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
// A stored session is always one that some of its requests, run one at a time, could have produced. A save merges the
// request's changes into the latest state if nothing that the request has read has changed, so requests that use
// different keys keep each other's changes, even on different nodes. If another request has changed something that this
// request has read, one of the two loses: the save overwrites the other request's changes, is dropped, or fails with
// [ErrConflict]; docs/reference/concurrent-requests.md has the rule. To lose nothing, use [Current.Add] or
// [Current.Append] without reading the key, or serialize the requests with [Current.Lock]. A save never resurrects a
// deleted session.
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
