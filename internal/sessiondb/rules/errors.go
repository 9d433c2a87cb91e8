package rules

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// Package klatch/session exports and documents these errors.
var (
	ErrNotFound  = errors.New("session not found")
	ErrGone      = errors.New("session expired or deleted")
	ErrReplaced  = fmt.Errorf("%w: a concurrent request replaced its ID", ErrGone)
	ErrLoggedOut = fmt.Errorf("%w: a concurrent request logged the user out", ErrGone)
	ErrConflict  = errors.New("session write conflict")
	ErrTooLarge  = errors.New("session too large")
	ErrInvalid   = errors.New("invalid session")
	ErrLocked    = errors.New("session locked by another request")
	ErrLockLost  = errors.New("session lock lost")
	ErrTooMany   = errors.New("too many sessions for this user")
)

var (
	// ErrExists means that a supplied secret belongs to another session, or to one that has recently ended.
	ErrExists = fmt.Errorf("%w: the secret has been used before", ErrConflict)
	// ErrEnded is the ErrExists for a session that has ended. The time is retryWindow plus TTLSlack.
	ErrEnded = fmt.Errorf("%w, by a session that has ended: to keep logouts final, it is refused for up to eleven "+
		"minutes; keep data whose IDs are reused on the Redis port", ErrExists)
	// ErrOutdated means that a save has named only the version of its [Snapshot], and must be repeated with the rest.
	ErrOutdated = fmt.Errorf("%w: the snapshot is outdated", ErrConflict)
	// ErrOvertaken is ErrOutdated for a snapshot that is older than a known revision. A cached revision proves that.
	ErrOvertaken = fmt.Errorf("%w", ErrOutdated)
	// ErrUserChanged is ErrGone for a session that lives on, after another request has changed its user in place.
	ErrUserChanged = fmt.Errorf("%w", ErrGone)
	// ErrNotFresh means that a request tried to bind a user to a secret that it has not issued itself.
	ErrNotFresh = fmt.Errorf("%w: a login needs a new secret", ErrConflict)
)

// ErrCorrupt means that a session's stored record cannot be decoded. It wraps ErrNotFound, so the visitor gets a new
// session. Deleting the session removes the record.
var ErrCorrupt = fmt.Errorf("%w: the stored record is corrupt", ErrNotFound)

// maxNamedAttributes is the number of attributes that ErrTooLarge names.
const maxNamedAttributes = 3

// tooLarge returns ErrTooLarge with the names of the largest attributes. It reports no compressed size, from which a
// visitor who supplies one part of a value could guess the rest, as in the CRIME attack.
func tooLarge(attributes proto.Attributes, limit int, where string) error {
	sizes := maps.Collect(attributes.Sizes())
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b))
	})
	var largest []string
	for _, name := range names[:min(len(names), maxNamedAttributes)] {
		largest = append(largest, fmt.Sprintf("%.100q (%d bytes)", races.MaskName(name), sizes[name]))
	}
	return fmt.Errorf("%w: over %d bytes %s; largest attributes: %s",
		ErrTooLarge, limit, where, strings.Join(largest, ", "))
}

// ConflictError is returned when the precondition of a commit or delete fails. Nothing was written.
type ConflictError struct {
	// Current is the session's current version.
	Current proto.Version
	// Precondition is true for a version mismatch, and false if the commit has lost a race with another request.
	Precondition bool
	// Attribute names the conflicting attribute. It is empty if Precondition is true, or if the request has read
	// the user before a concurrent login.
	Attribute string

	afterLogin bool // the attribute has been written since a login, which the request does not get to see
}

func (e *ConflictError) Error() string {
	if e.Attribute == "" {
		return fmt.Sprintf("%v: current version is %s", ErrConflict, e.Current)
	}
	name := races.MaskName(e.Attribute)
	return fmt.Sprintf("%v on attribute %.64q: current version is %s", ErrConflict, name, e.Current)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }

// RaceError is returned by a save that has lost a race with another request, and has stored none of its changes. Its
// Outcome is Refused, Dropped or Ended; see loss.go.
type RaceError struct {
	Result
	Cause error // such as a ConflictError, ErrGone or ErrLocked

	Unlisted bool // it does not belong in the list of conflicts
}

func (e *RaceError) Error() string { return e.Cause.Error() }

// Unwrap returns e.Cause.
func (e *RaceError) Unwrap() error { return e.Cause }

// ResponseStands reports whether a web request goes on although its save has returned err: it is a page whose changes
// were dropped, or a logout that has ended the session.
func ResponseStands(err error) bool {
	lost, ok := errors.AsType[*RaceError](err)
	return ok && lost.Outcome != Refused
}
