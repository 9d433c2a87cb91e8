package session

import (
	"context"
	"net/http"
	"time"

	"klatch/internal/sessiondb"
	"klatch/proto"
)

// Never disables a timeout.
const Never time.Duration = sessiondb.Never

// Current is the session of an HTTP request, as returned by [From]. It is safe for concurrent use, even after the
// handler has returned.
//
// The session is loaded on first use, so a request that never uses it waits for no store read, works during an outage
// and does not reset the idle timeout. If loading fails, the session reads as empty, changes fail, and an error page
// replaces the response. To handle the error yourself, call [Current.Load] first.
//
// Changes are saved before the first byte of the response is sent. Later changes are logged and discarded, and methods
// that return an error return [ErrLate]. To change a session while streaming a response, use [Manager.Update].
type Current sessiondb.Current

func (c *Current) impl() *sessiondb.Current { return (*sessiondb.Current)(c) }

// From returns the session of r. It never returns nil. A visitor without a session gets an empty one, which is stored,
// and sent as a cookie, only once it has a value or a user.
//
// If r did not pass through the middleware, the session is empty and every write fails with [ErrNoMiddleware].
func From(r *http.Request) *Current { return FromContext(r.Context()) }

// FromContext is like [From] for code that has only the request's context, such as a GraphQL resolver. It also
// accepts a *gin.Context, but only until the handler returns: Gin then reuses it for other visitors' requests.
func FromContext(ctx context.Context) *Current { return (*Current)(sessiondb.FromContext(ctx)) }

// Get decodes the value for key into a T. If the key is absent, it returns the zero value and no error. If the value
// is not a valid T, it returns the zero value and [ErrInvalid]. If the session cannot be loaded, it returns that error.
func Get[T any, S *Current | *Session](s S, key string) (T, error) {
	if c, ok := any(s).(*Current); ok {
		return sessiondb.Get[T](c.impl(), key)
	}
	return sessiondb.Get[T](any(s).(*Session).impl(), key)
}

// Load loads the session now, unless it is already loaded, and resets its idle timeout. Calling it is optional. Having
// no session is not an error. Canceling ctx does not abort the load.
//
// Once Load, or any other method that takes a context, has returned a load error, the handler is responsible for the
// response: it can serve a page for anonymous visitors, for example. The visitor's cookie is left unchanged. A
// streaming handler should call Load before it writes, since an error page cannot replace a response that has started.
func (c *Current) Load(ctx context.Context) error { return c.impl().Load(ctx) }

// Pop is like [Get], but also deletes the key. If several requests pop the same value, on any nodes, only one gets it,
// and the others get the zero value. Use it for flash messages and one-time tokens.
//
// If the key is present, Pop commits the deletion before it returns, so the value stays deleted even if the handler
// panics. The request's other changes are not saved early. An absent key costs no write.
//
// Pop returns [ErrInvalid] if the value is not a valid T, and otherwise fails like [Current.Save]. The value is then
// kept, except that it may be lost after [ErrOutcomeUnknown].
func Pop[T any](s *Current, key string) (T, error) { return sessiondb.Pop[T](s.impl(), key) }

// String returns the string for key, or "" if the key is absent or holds another type.
func (c *Current) String(key string) string { return c.impl().String(key) }

// Int returns the integer for key, or 0 if the key is absent or holds another type.
func (c *Current) Int(key string) int { return c.impl().Int(key) }

// Bool returns the boolean for key, or false if the key is absent or holds another type.
func (c *Current) Bool(key string) bool { return c.impl().Bool(key) }

// Time returns the time for key, or the zero time if the key is absent or holds another type.
func (c *Current) Time(key string) time.Time { return c.impl().Time(key) }

// Has reports whether key is present.
func (c *Current) Has(key string) bool { return c.impl().Has(key) }

// Keys returns all keys in sorted order.
func (c *Current) Keys() []string { return c.impl().Keys() }

// Set sets the value for key. It returns [ErrInvalid] if [encoding/json.Marshal] cannot encode value.
func (c *Current) Set(key string, value any) error { return c.impl().Set(key, value) }

// Delete deletes key, if it is present.
func (c *Current) Delete(key string) { c.impl().Delete(key) }

// Clear deletes all keys that this request can see. It keeps the user and the timeouts; to end the session, use
// [Current.Logout]. A key that a concurrent request adds is kept, unless you call [Current.Lock] first.
func (c *Current) Clear() { c.impl().Clear() }

// Add adds n to the integer for key and returns the sum as seen by this request. The save applies the increment to the
// latest stored value, so concurrent increments are never lost. An absent or non-integer value counts as 0.
func (c *Current) Add(key string, n int) int { return c.impl().Add(key, n) }

// Append appends item to the list for key; read the list with [Get]. As with [Current.Add], concurrent appends are
// never lost. An absent or non-list value counts as empty. Append returns [ErrInvalid] if item cannot be encoded.
func (c *Current) Append(key string, item any) error { return c.impl().Append(key, item) }

// Login binds the session to user, replaces its secret and ID to prevent session fixation, and saves it. The session
// of an anonymous visitor or of the same user keeps its values. Set any new values before calling Login, so that one
// save covers both.
//
// If a different user is logged in, Login deletes that user's session and starts an empty one, with the default
// timeouts and a non-persistent cookie. Only this request's unsaved changes apply to it: Set, SetTimeouts and Remember
// as called, and Add and Append starting from nothing.
//
// Login returns [ErrInvalid] if user is empty or longer than 256 bytes, and otherwise fails like [Current.Save].
func (c *Current) Login(ctx context.Context, user string) error { return c.impl().Login(ctx, user) }

// Logout deletes the session on all nodes and clears the cookie. If the request carries several session cookies, all of
// their sessions are deleted. Setting a value afterwards starts a new session.
func (c *Current) Logout(ctx context.Context) error { return c.impl().Logout(ctx) }

// LogoutEverywhere is like [Current.Logout], but also deletes the user's sessions on all other devices.
func (c *Current) LogoutEverywhere(ctx context.Context) error { return c.impl().LogoutEverywhere(ctx) }

// User returns the user passed to [Current.Login], or "" if the visitor is not logged in.
func (c *Current) User() string { return c.impl().User() }

// Remember sets whether the cookie outlives the browser session, as for a "Remember me" checkbox. By default it does
// not. A persistent cookie lasts until the absolute timeout, and at most 400 days. Remember does not extend the session
// itself; use [Current.SetTimeouts] for that. Call both before [Current.Login].
func (c *Current) Remember(persistent bool) error { return c.impl().Remember(persistent) }

// SetTimeouts sets the idle and absolute timeouts of this session. Zero leaves a timeout unchanged, and [Never]
// disables it. Any other value must be between one second and 100 years, or SetTimeouts returns [ErrInvalid].
func (c *Current) SetTimeouts(idle, absolute time.Duration) error {
	return c.impl().SetTimeouts(idle, absolute)
}

// Lock acquires the session's cluster-wide lock, waiting if another request holds it. The session then shows the latest
// stored state with this request's changes on top. The lock is released by [Current.Save] or when the response starts.
// Read the request body first, so that a slow client cannot hold the lock.
//
// Lock does nothing if the request already holds the lock, or if the session has never been saved, because no other
// request can know it yet. It fails with [ErrLocked], [ErrGone], [ErrConflict], [ErrReadOnly], [ErrLate],
// [ErrNoMiddleware] or a store error.
func (c *Current) Lock(ctx context.Context) error { return c.impl().Lock(ctx) }

// Save saves the session now and releases its lock. Calling it is optional: the middleware saves before the response
// starts, and sends an error page if that fails. Call Save to handle the error yourself; [Status] maps it to an HTTP
// status code. After an error, the unsaved changes are discarded.
//
// Canceling ctx does not abort the save, so a client that disconnects loses no change.
func (c *Current) Save(ctx context.Context) error { return c.impl().Save(ctx) }

// Watch returns a copy of ctx for a long-lived connection, such as a WebSocket or an event stream. While that context
// is live, the session does not idle out. Call cancel when the connection closes. When the context ends,
// [context.Cause] returns the cause of ctx or one of:
//
//   - [ErrGone]: the session has ended on any node, by a logout, a revocation, a login of another user or its absolute
//     timeout.
//   - [ErrReplaced], which wraps ErrGone: a login has replaced the secret, even if the user is the same. The browser
//     can reconnect with its new cookie. A handler that logs in should do so before it calls Watch.
//   - [ErrClosed]: the node is draining or closing. The client can reconnect to another one.
//   - A store error: the session could not be loaded, or has been unreadable for a minute.
//
// The context normally ends within milliseconds. If gossip is down, it takes up to 15 seconds.
//
// Watch may be called before or after the response starts, and after the handler has returned. To outlive the handler,
// ctx must not be the request's context; use [context.WithoutCancel]. Watch does not authenticate: if the visitor has
// no session when the response starts, the context ends only with ctx or the node. It does not refresh the session's
// values either; use [Manager.Load] for that.
func (c *Current) Watch(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	return c.impl().Watch(ctx)
}

// ID returns the ID by which a [Manager] and the HTTP API address the session, or "" if it has never been saved. The ID
// is not a secret. It changes at login.
func (c *Current) ID() string { return c.impl().ID() }

// Version returns the version of the session as last loaded or saved, or zero if it has never been saved. Pass it as
// [Options.After], or to the HTTP API, to read your writes on any node.
func (c *Current) Version() proto.Version { return c.impl().Version() }

// Tenant returns the name of the tenant that the request belongs to.
func (c *Current) Tenant() string { return c.impl().Tenant() }
