package store

import (
	"errors"
	"fmt"
)

// Drivers return errors that wrap one of these errors, and also the cause. Compare with errors.Is.
var (
	// ErrNotFound is returned when there is no live record under the key.
	ErrNotFound = errors.New("not found")

	// ErrConflict is returned by a write whose condition is not met: the record has another CAS, or Absent was required and a
	// record exists. Nothing was written. Read the record again before the next attempt.
	ErrConflict = errors.New("the record has changed")

	// ErrTooLarge is returned for a value above MaxValueBytes. Nothing was written.
	ErrTooLarge = errors.New("value too large")

	// ErrInvalid is returned for invalid arguments, such as a write without a TTL. Nothing was written.
	ErrInvalid = errors.New("invalid call")

	// ErrUnavailable is returned when the store cannot be reached, or was closed. A write with this error was certainly not applied.
	ErrUnavailable = errors.New("store unavailable")

	// ErrAmbiguous is returned by a write if it is unknown whether the write was applied. For example, the answer was lost, or
	// the context ended during the write. Read the record to find out, and confirm the read with a [Barrier].
	// Drivers return this error for every failed write, unless they know that the write was not applied.
	ErrAmbiguous = errors.New("write outcome unknown")

	// ErrCorrupt is returned when the stored bytes are not the ones that were written. Get returns it with the record's CAS and the
	// damaged value, so that the caller can replace the record. If not even the CAS can be read, it is one that no record has.
	ErrCorrupt = errors.New("the stored record is damaged")

	// ErrMissing is returned when the server responds, but the database or table of the store no longer exists. The
	// error also wraps ErrUnavailable.
	ErrMissing = errors.New("the store does not exist")

	// ErrSetAside is reported by a [Checker] for data that the driver has moved aside. The store itself is intact.
	ErrSetAside = errors.New("data was set aside")

	// ErrFull is returned by a write that would add a record, if the store has no room for more. Existing records can still be changed
	// and deleted. The error also wraps ErrUnavailable.
	ErrFull = errors.New("the store takes no new records")

	// ErrNoStandby is the cause of a [RefusedError] if a write needs the confirmation of a standby, and none responds.
	ErrNoStandby = errors.New("no synchronous standby")

	// ErrSchema is returned when a newer release has written the store, in a format that this release cannot read. Upgrade this
	// node.
	ErrSchema = errors.New("store was written by a newer release")
)

// RefusedError is the error of a write that the store refuses although it may still answer reads, for example because its disk is
// full. Nothing was written. It wraps [ErrUnavailable] and the cause.
type RefusedError struct {
	// Reason says what is wrong and what to do about it. It names no path, because clients may see it.
	Reason string
	Cause  error
}

func (e *RefusedError) Error() string { return fmt.Sprintf("%s (%v)", e.Reason, e.Cause) }

// Unwrap returns ErrUnavailable and the cause.
func (e *RefusedError) Unwrap() []error { return []error{ErrUnavailable, e.Cause} }
