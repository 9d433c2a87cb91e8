package sessiondb

import (
	"errors"
	"fmt"
	"net/http"

	"klatch/internal/record"
	"klatch/proto"
)

// Package klatch/session exports and documents these errors.
var (
	ErrNotFound       = errors.New("session not found")
	ErrGone           = errors.New("session expired or deleted")
	ErrReplaced       = fmt.Errorf("%w: a concurrent request replaced its ID", ErrGone)
	ErrConflict       = errors.New("session write conflict")
	ErrTooLarge       = errors.New("session too large")
	ErrInvalid        = errors.New("invalid session")
	ErrOutcomeUnknown = record.ErrOutcomeUnknown
	ErrLocked         = errors.New("session locked by another request")
	ErrLockLost       = errors.New("session lock lost")
	ErrTooMany        = errors.New("too many sessions for this user")
	ErrReadOnly       = errors.New("session modified in a read-only request")
	ErrLate           = errors.New("response already started")
	ErrClosed         = errors.New("node is shutting down")
	ErrNoMiddleware   = errors.New("handler is not wrapped in the session middleware")
)

// ErrCorrupt means that a session's stored record cannot be decoded. It wraps ErrNotFound, so the visitor gets a new
// session. Deleting the session removes the record.
var ErrCorrupt = fmt.Errorf("%w: the stored record is corrupt", ErrNotFound)

// goneIfNotFound converts ErrNotFound to ErrGone, for a session that the caller has already loaded.
func goneIfNotFound(err error) error {
	if errors.Is(err, ErrNotFound) {
		return ErrGone
	}
	return err
}

// ConflictError is returned when the precondition of a commit or delete fails. Nothing was written.
type ConflictError struct {
	// Current is the session's current version.
	Current proto.Version
	// Precondition is true for a version mismatch, and false if a Strict commit and a concurrent request modified the
	// same attribute.
	Precondition bool
	// Attribute names the conflicting attribute. It is empty if Precondition is true.
	Attribute string
}

func (e *ConflictError) Error() string {
	if e.Precondition {
		return fmt.Sprintf("%v: current version is %s", ErrConflict, e.Current)
	}
	return fmt.Sprintf("%v on attribute %.64q: current version is %s", ErrConflict, e.Attribute, e.Current)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }

// Status maps an error from this package to an HTTP status code. Unknown errors map to 503.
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
	case errors.Is(err, ErrLockLost), errors.Is(err, ErrTooMany):
		return http.StatusConflict
	}
	if conflict, ok := errors.AsType[*ConflictError](err); ok {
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
