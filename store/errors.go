package store

import (
	"errors"
	"fmt"
)

// Drivers return errors that wrap both one of these and the underlying cause. Test for them with errors.Is.
var (
	// ErrNotFound is returned when there is no live record under the key.
	ErrNotFound = errors.New("not found")

	// ErrConflict is returned when a write's precondition fails: the CAS does not match, or Absent was required and a
	// record exists. Nothing was written. Reread the record before retrying.
	ErrConflict = errors.New("the record has changed")

	// ErrTooLarge is returned for a value above MaxValueBytes. Nothing was written.
	ErrTooLarge = errors.New("value too large")

	// ErrInvalid is returned for invalid arguments, such as a write without a TTL. Nothing was written.
	ErrInvalid = errors.New("invalid argument")

	// ErrUnavailable is returned when the store is unreachable or closed. A write that fails with it was not applied.
	ErrUnavailable = errors.New("store unavailable")

	// ErrAmbiguous is returned when a write may or may not have been applied, for example because the response was lost
	// or the context was canceled mid-write. To find out, read the record and confirm the read with a [Barrier].
	// Drivers return it for every failed write unless they know that the write was not applied.
	ErrAmbiguous = errors.New("write outcome unknown")

	// ErrCorrupt is returned when a stored record is corrupt. Get also returns the record's CAS and the corrupt value,
	// so that the caller can replace it. If the CAS is unreadable too, Get returns one that matches no record.
	ErrCorrupt = errors.New("the stored record is corrupt")

	// ErrMissing is returned when the server responds, but the database or table of the store no longer exists. The
	// error also wraps ErrUnavailable.
	ErrMissing = errors.New("the store does not exist")

	// ErrSetAside is reported by a [Checker] for data that the driver has quarantined. The store itself is intact.
	ErrSetAside = errors.New("data was set aside")

	// ErrFull is the cause of a [RefusedError] for a write that the store has no room for. Unless the cause is
	// ErrNoSpace, existing sessions can still be saved, and any record can be deleted.
	ErrFull = errors.New("store at capacity")

	// ErrNoSpace is an ErrFull that may affect all writes, because the database has run out of disk space or memory.
	ErrNoSpace = fmt.Errorf("%w: no space left", ErrFull)

	// ErrOverQuota is the cause of a [RefusedError] for a write that would exceed its tenant's quota. Nodes return it;
	// drivers do not.
	ErrOverQuota = errors.New("over quota")

	// ErrOverloaded is returned by a node for an operation that had no effect, because the store or the node cannot
	// keep up. The error also wraps ErrUnavailable.
	ErrOverloaded = errors.New("more requests are waiting than the store can serve")

	// ErrNoStandby is the cause of a [RefusedError] when a write must be acknowledged by a standby and none responds.
	ErrNoStandby = errors.New("no synchronous standby")

	// ErrSchema is returned when the store was written in a format that this release cannot read.
	ErrSchema = errors.New("store was written by an incompatible release")
)

// RefusedError is returned when the store rejects a write but may still serve reads, for example because its disk is
// full. Nothing was written. It wraps [ErrUnavailable] and the cause.
type RefusedError struct {
	// Reason describes the problem and its remedy. It contains no paths, because clients may see it.
	Reason string
	Cause  error
}

func (e *RefusedError) Error() string { return fmt.Sprintf("%s (%v)", e.Reason, e.Cause) }

// Unwrap returns ErrUnavailable and the cause.
func (e *RefusedError) Unwrap() []error { return []error{ErrUnavailable, e.Cause} }
