package document

import (
	"errors"
	"fmt"

	"klatch/internal/record"
	"klatch/proto"
)

var (
	// ErrNotFound means that the document does not exist. [AbsentError] wraps it.
	ErrNotFound = errors.New("no such document")

	// ErrConflict means that a [Condition] was not met. [ConflictError] wraps it.
	ErrConflict = errors.New("the condition for the document is not met")

	// ErrTooLarge is returned when a body exceeds the size limit. The write is not applied.
	ErrTooLarge = errors.New("the document would be too large")

	// ErrInvalid is returned for an invalid ID, content type or TTL. The write is not applied.
	ErrInvalid = errors.New("invalid document")

	// ErrCorrupt is returned when a document's record cannot be decoded. An unconditional write or delete repairs it.
	ErrCorrupt = errors.New("the stored document is corrupt")

	// ErrOutcomeUnknown is returned by Put and Delete after an ambiguous write. Read the document to find out whether
	// it was applied.
	ErrOutcomeUnknown = record.ErrOutcomeUnknown
)

// AbsentError reports that a document does not exist.
type AbsentError struct {
	// Since is the version at which the document was deleted or expired, or zero if unknown. A client that passes it as
	// ReadOptions.After never sees the old document again.
	Since proto.Version
}

func (e *AbsentError) Error() string { return ErrNotFound.Error() }

// Unwrap returns ErrNotFound.
func (e *AbsentError) Unwrap() error { return ErrNotFound }

// ConflictError reports that a [Condition] was not met. The write was not applied.
type ConflictError struct {
	// ID identifies the document.
	ID string
	// Current is the document's current version, or zero if it does not exist.
	Current proto.Version
}

func (e *ConflictError) Error() string {
	if e.Current == 0 {
		return fmt.Sprintf("%v: it does not exist", ErrConflict)
	}
	return fmt.Sprintf("%v: it is now at version %s", ErrConflict, e.Current)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }
