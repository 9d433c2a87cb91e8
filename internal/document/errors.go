package document

import (
	"errors"
	"fmt"

	"klatch/internal/record"
	"klatch/proto"
)

var (
	// ErrNotFound means that there is no document with the id. [AbsentError] wraps it.
	ErrNotFound = errors.New("no such document")

	// ErrConflict means that a [Condition] was not met. [ConflictError] wraps it.
	ErrConflict = errors.New("the condition for the document is not met")

	// ErrTooLarge is returned for a body over the limit. Nothing was changed.
	ErrTooLarge = errors.New("the document would be too large")

	// ErrInvalid is returned if the id, the content type or the time to live is not valid. Nothing was changed.
	ErrInvalid = errors.New("invalid document")

	// ErrCorrupt is returned for a document whose stored record cannot be decoded. To repair it, write or delete the document
	// without a condition.
	ErrCorrupt = errors.New("the stored document is damaged")

	// ErrOutcomeUnknown is returned by Put and Delete when the store's answer was lost. The document may or may not have changed:
	// read it again to find out.
	ErrOutcomeUnknown = record.ErrOutcomeUnknown
)

// AbsentError says that there is no document with the id.
type AbsentError struct {
	// Since is the version at which the last document with this id was deleted or expired. It is zero if this version is not
	// known. If the client passes Since as ReadOptions.After, it never gets the old document again.
	Since proto.Version
}

func (e *AbsentError) Error() string { return ErrNotFound.Error() }

// Unwrap returns ErrNotFound.
func (e *AbsentError) Unwrap() error { return ErrNotFound }

// ConflictError says that a [Condition] was not met. Nothing was changed.
type ConflictError struct {
	// ID is the id of the document.
	ID string
	// Current is the version that the document has now; zero if there is none.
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
