package coherence

import "errors"

var (
	// ErrInvalid is returned if a value of a plan is out of bounds.
	ErrInvalid = errors.New("invalid coherence check")

	// ErrBusy is returned if a node already runs the maximum number of checks.
	ErrBusy = errors.New("too many checks run at once; wait until one has ended")

	// ErrUnknown is returned if a node has never run the check, or no longer keeps its result.
	ErrUnknown = errors.New("this node does not know the check, or has forgotten it")
)
