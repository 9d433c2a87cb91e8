// Package modeltest checks the session middleware and the HTTP API against an executable model of the rules for login,
// logout and expiry in docs/reference/logins.md, and for conflicts in docs/topics/concurrent-requests.md.
//
// A seed yields a scenario: the interleaved steps of requests from two browsers and an attacker who copies their
// cookies. Each step is applied to two nodes in virtual time and to the model, and the results must agree. A failing
// scenario is shrunk and printed as a trace.
//
//	go test ./internal/sessiondb/modeltest -model.runs 10000
//	go test ./internal/sessiondb/modeltest -model.seed 42 -model.runs 1 -v
//
// Requests overlap, but steps do not, except that one at a time may wait for a lock. Races within a step, and store and
// network faults, are left to the tests of package sessiondb and to TestChaos.
//
// # Operations
//
// What an operation does depends on the secret in the request's cookie, which is current, replaced less than a grace
// period ago, or ended. A request is early if it began before its secret was replaced or its session ended, and late
// otherwise. Over HTTP, an early request is one that presents the Klatch-Proof of a read from before.
//
// With the current secret:
//
//   - Read. The latest state. Resets the idle timeout.
//   - Save. Validated and merged.
//   - Lock. Waits for the holder, as do saves and logins.
//   - Login. New secret. Keeps values, timeouts and the lock. Restarts the absolute timeout.
//   - Login without a name (login over HTTP, gorilla). A login that keeps the user, if any. If it clears the session,
//     even early requests read nothing, because that may be a logout.
//   - Login as another user. A logout, then an empty session with the defaults and this request's unsaved changes.
//   - Login over session.per-user. With any secret, an earlier login from the same cookie is evicted first, and then
//     session.over-limit applies. Only live sessions count, except for an eviction under a limit above 32.
//   - Rotation without a user. New secret. The absolute timeout keeps running.
//   - Logout. Ends the session without waiting for its lock.
//   - Logout of other devices. A rotation without a grace period, which revokes the user's other sessions.
//   - Bind a user (HTTP). A login that keeps the secret and the values. 409 unless this request made the secret, or
//     sets keepSecret.
//   - Unbind (HTTP). A logout that keeps the secret and the values. If it cannot be saved at once, as beside a lock, it
//     ends the session. A second unbind keeps it, unless that finds a user or a lock, or would restore a removed value.
//   - The response's cookie. Set after a change, if the secret is still current. A logout deletes it.
//
// With a replaced secret, in its grace period:
//
//   - Read. Early: the state before the login, plus early saves. Late: empty.
//   - Save. Early: counts as if made before the login, if it can. Late: dropped, or 409.
//   - Lock. 409, and a locked path sees no session.
//   - Login. A separate session, with the values that the request could read.
//   - Login without a name (login over HTTP, gorilla). A separate session.
//   - Login as another user. As with the current secret.
//   - Rotation without a user. 409.
//   - Logout. Early: ends the new session. Late: ends only the grace period.
//   - Logout of other devices. 409.
//   - Bind a user (HTTP). 409.
//   - Unbind (HTTP). Like a logout.
//   - The response's cookie. Untouched, except by a login or logout.
//
// With an ended session or grace period:
//
//   - Read. Empty; 404 over HTTP.
//   - Save. 409 near a login. Otherwise 404 if early; a late request may start a new session.
//   - Lock. Fails like a save. An exclusive request that cannot save runs without the lock.
//   - Login. An empty session, or the request's snapshot if it has read any of its values. An early request that could
//     read a revoked one keeps its values, as after a password change. 409 if it would undo a logout.
//   - Login without a name (login over HTTP, gorilla). Like a login. After an expiry, an early request gets 404 unless
//     it clears the session.
//   - Login as another user. An empty session.
//   - Rotation without a user. 409 or 404.
//   - Logout. Early: still ends the new session, unless the user has changed or logged out other devices.
//   - Logout of other devices. 409 or 404.
//   - Bind a user (HTTP). 409 or 404.
//   - Unbind (HTTP). Like a logout.
//   - The response's cookie. Untouched, except by a login, logout or new session.
//
// After a bind or unbind has changed the user, the requests that read the session before can only delete it, or log in
// as the new user.
//
// Where klatch replaces the secret by itself, a guest's values end up in only one session, and a late request with the
// guest's cookie still sees its CSRF tokens. A second login with that cookie is one of these:
//
//   - The same user's. It gets the values, and takes the place of the first session. Unless a request has changed that
//     session, both cookies then name the second. If the guest had no values, both sessions stay.
//   - Late, and the same user's. It gets the values as the first login has left them. If it has looked for one of the
//     guest's values, its own changes do not count. If a later request has changed the session, it starts empty.
//   - Early, and another user's, or the first session is locked or has another new ID. 409, unless the guest had no
//     values.
//
// Where the application requests the new secret, a guest's second login is always a separate session. If it is late,
// names the same user and has the same effect as the first, the two sessions are twins. A request's first read or lock
// then moves the guest's values to the session of its cookie, unless either session is locked or has been changed. The
// requests that have read the other session can no longer save.
//
// A request with a dead cookie can start a session, and so overwrite the cookie of a login. A node prevents that only
// while it remembers the ended secret: for a minute, for ten if the application supplied the secret, and while the
// session awaits a listener. Over HTTP, the creation must carry the dead cookie in Klatch-Session.
package modeltest
