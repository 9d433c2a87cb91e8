package session

import (
	"errors"
	"fmt"
	"net/http"

	"klatch/internal/record/casput"
	"klatch/proto"
)

var (
	// ErrNotFound is returned if there is no session with this id, or it has ended.
	ErrNotFound = errors.New("no such session")

	// ErrGone is returned by a commit if the session has ended since it was loaded. Nothing was written.
	ErrGone = errors.New("the session has ended")

	// ErrReplaced is returned if a request changes a session by a secret that another request has just replaced, such as a login.
	// The browser gets the new secret with the answer to that request. Nothing was written. ErrReplaced wraps ErrGone.
	ErrReplaced = fmt.Errorf("%w under this id: another request has given it a new one", ErrGone)

	// ErrConflict is the error that a [ConflictError] wraps.
	ErrConflict = errors.New("the session has changed")

	// ErrTooLarge is returned by a commit if the session would exceed Settings.MaxBytes. Nothing was written.
	ErrTooLarge = errors.New("the session would be too large")

	// ErrInvalid is returned for options and values that are not allowed. The message says what is allowed.
	ErrInvalid = errors.New("invalid session")

	// ErrOutcomeUnknown is returned if the answer of the store was lost. The change may be saved or not. Load the session again
	// to see.
	ErrOutcomeUnknown = casput.ErrUnknown

	// ErrLocked is returned if other requests lock the session for longer than this request may wait. It is also returned at once
	// if too many requests wait already. Nothing was written.
	ErrLocked = errors.New("the session is locked by another request")

	// ErrLeaseLost is returned if the lease of a request has ended: it was released, or was not renewed in time. Nothing was
	// written. Another request may have changed the session since.
	ErrLeaseLost = errors.New("the lease on the session is lost")

	// ErrTooMany is returned at a login if the user already has Settings.MaxSessions sessions, and Settings.OverLimit is Refuse.
	ErrTooMany = errors.New("the user has too many sessions")

	// ErrReadOnly is returned by a save if the request was declared read-only; see MiddlewareOptions.ReadOnly.
	ErrReadOnly = errors.New("the session was changed in a read-only request")

	// ErrLate is returned if a handler changes its session after the first byte of the answer. The change is not saved. ErrLate
	// is also returned if a goroutine of the handler writes to the client after the handler has returned. Then nothing was sent.
	ErrLate = errors.New("too late for this request")

	// ErrNoMiddleware is returned by the methods of a Current if the request did not come through Manager.Middleware.
	ErrNoMiddleware = errors.New("no session middleware around this handler")

	// ErrCorrupt is returned if the record of a session in the store cannot be read. It wraps ErrNotFound, so that the visitor gets a
	// new session. To remove the damaged record, delete the session.
	ErrCorrupt = fmt.Errorf("%w: the stored session is damaged", ErrNotFound)
)

// ConflictError is returned if the condition of a commit or a delete is not met. Nothing was written.
type ConflictError struct {
	// Current is the version that the session has now.
	Current proto.Version
	// Precondition is true if the session does not have the version that the caller asked for. It is false if another request has
	// changed an attribute that a Strict commit changes too.
	Precondition bool
	// Attribute is the name of the attribute that both have changed. It is empty if Precondition is true.
	Attribute string
}

func (e *ConflictError) Error() string {
	if e.Precondition {
		return fmt.Sprintf("%v: it is now at version %s", ErrConflict, e.Current)
	}
	return fmt.Sprintf("%v: attribute %.64q was changed meanwhile, it is now at version %s", ErrConflict, e.Attribute, e.Current)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }

// Status returns the HTTP status for an error of this package. For an unknown error it is 503.
func Status(err error) int {
	switch {
	case errors.Is(err, ErrCorrupt), errors.Is(err, ErrNoMiddleware), errors.Is(err, ErrLate):
		return http.StatusInternalServerError
	case errors.Is(err, ErrReplaced):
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
	case errors.Is(err, ErrLeaseLost), errors.Is(err, ErrTooMany):
		return http.StatusConflict
	}
	var conflict *ConflictError
	if errors.As(err, &conflict) {
		if conflict.Precondition {
			return http.StatusPreconditionFailed
		}
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

func plainError(w http.ResponseWriter, _ *http.Request, err error) {
	status := Status(err)
	if status == http.StatusServiceUnavailable || status == http.StatusLocked {
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, http.StatusText(status), status)
}
