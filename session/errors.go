package session

import (
	"errors"
	"net/http"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

// The errors of this package may be wrapped; test for them with [errors.Is]. A write that fails with any of them,
// except ErrOutcomeUnknown, has not been applied.
var (
	// ErrNotFound means that no session has the given ID, or that it has expired.
	ErrNotFound = rules.ErrNotFound

	// ErrGone means that the session expired or was deleted after the request began.
	ErrGone = rules.ErrGone

	// ErrReplaced means that a concurrent request, typically a login, gave the session a new secret. The browser gets
	// the new cookie in the response to that concurrent request. ErrReplaced wraps ErrGone.
	ErrReplaced = rules.ErrReplaced

	// ErrLoggedOut means that a login would undo a logout: after the request had loaded its session, another request
	// logged that user out or revoked the user's sessions. ErrLoggedOut wraps ErrGone.
	ErrLoggedOut = rules.ErrLoggedOut

	// ErrConflict means that a concurrent request changed a value that this request has read. With the setting
	// session.conflict=strict, or after a concurrent login, it can also mean that both requests write the same key.
	ErrConflict = rules.ErrConflict

	// ErrLocked means that another request held the session's lock for longer than the setting session.lock-wait, or
	// that too many requests are already waiting for it.
	ErrLocked = rules.ErrLocked

	// ErrLockLost means that the caller's lock expired, for example during a network partition. Another request may
	// have changed the session since.
	ErrLockLost = rules.ErrLockLost

	// ErrTooLarge means that the session would exceed the setting session.max-bytes, or four times that limit before
	// compression. The error names the largest attributes. A full session can still log in, log out and shrink.
	ErrTooLarge = rules.ErrTooLarge

	// ErrTooMany means that a login would exceed the setting session.per-user while session.over-limit is refuse.
	ErrTooMany = rules.ErrTooMany

	// ErrInvalid means that an argument is out of range, or that a value cannot be encoded or decoded.
	ErrInvalid = rules.ErrInvalid

	// ErrReadOnly means that a request matching the setting session.read-only tried to change or lock its session.
	ErrReadOnly = errors.New("session modified in a read-only request")

	// ErrLate means that a handler changed its session after the response had started, or that one of its goroutines
	// wrote to the response after the handler had returned.
	ErrLate = errors.New("response already started")

	// ErrClosed is the cause with which [Current.Watch] ends when the node drains or closes. The session is still
	// valid.
	ErrClosed = errors.New("node is shutting down")

	// ErrNoMiddleware means that the request did not pass through the session middleware.
	ErrNoMiddleware = errors.New("handler is not wrapped in the session middleware")

	// ErrOutcomeUnknown means that the store's reply was lost, so the write may or may not have been applied. Load the
	// session again to find out.
	ErrOutcomeUnknown = sessiondb.ErrOutcomeUnknown
)

// Status returns the HTTP status code that suits an error from this package, such as 423 for [ErrLocked]. For any other
// error, including a store failure, it returns 503.
func Status(err error) int {
	switch {
	case errors.Is(err, rules.ErrCorrupt), errors.Is(err, ErrNoMiddleware), errors.Is(err, ErrLate),
		errors.Is(err, sessionhttp.ErrTenantRequired):
		return http.StatusInternalServerError
	case errors.Is(err, ErrReplaced) && !errors.Is(err, ErrNotFound), errors.Is(err, ErrLoggedOut):
		return http.StatusConflict
	case errors.Is(err, ErrNotFound), errors.Is(err, ErrGone):
		return http.StatusNotFound
	case errors.Is(err, ErrTooLarge):
		return http.StatusRequestEntityTooLarge
	case errors.Is(err, ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, ErrLocked):
		return http.StatusLocked
	case errors.Is(err, ErrReadOnly):
		return http.StatusForbidden
	}
	if conflict, ok := errors.AsType[*rules.ConflictError](err); ok && conflict.Precondition {
		return http.StatusPreconditionFailed
	}
	if errors.Is(err, ErrConflict) || errors.Is(err, ErrLockLost) || errors.Is(err, ErrTooMany) {
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}
