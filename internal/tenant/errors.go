package tenant

import (
	"errors"
	"fmt"

	"klatch/proto"
)

var (
	// ErrInvalid is returned for an invalid name, host or setting. Nothing is written.
	ErrInvalid = errors.New("invalid tenant")

	// ErrNotFound is returned if the named tenant does not exist.
	ErrNotFound = errors.New("no such tenant")

	// ErrUnknownHost is returned for a request whose host matches no tenant.
	ErrUnknownHost = errors.New("no tenant has the host")
)

// ConditionError reports a failed precondition. Nothing is written.
type ConditionError struct {
	Current proto.Version // the tenant's current version; 0 if it does not exist
	Taken   bool          // the tenant exists, but the condition was Absent
}

func (e *ConditionError) Error() string {
	if e.Current == 0 {
		return "the condition is not met: the tenant does not exist"
	}
	return fmt.Sprintf("the condition is not met: the tenant has version %s", e.Current)
}

// HostTakenError reports that a host already belongs to another tenant, Owner. Nothing is written.
type HostTakenError struct{ Host, Owner string }

func (e *HostTakenError) Error() string {
	return fmt.Sprintf("the host %s belongs to the tenant %s", e.Host, e.Owner)
}
