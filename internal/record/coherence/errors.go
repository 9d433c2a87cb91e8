package coherence

import "errors"

var (
	// ErrInvalid is returned if a Plan field is out of range.
	ErrInvalid = errors.New("invalid coherence check")

	// ErrBusy is returned if a node is already running the maximum number of checks.
	ErrBusy = errors.New("too many concurrent checks; wait for one to finish")

	// ErrUnknown is returned if a node never ran the check or has discarded its result.
	ErrUnknown = errors.New("unknown or expired check")
)
