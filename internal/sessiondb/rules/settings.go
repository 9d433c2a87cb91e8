package rules

import (
	"cmp"
	"fmt"
	"time"

	"klatch/internal/sessiondb/races"
)

// Never disables a timeout. A session without timeouts lives until it is deleted.
const Never time.Duration = -1

// Settings are the per-tenant session settings. Zero fields take their defaults.
type Settings struct {
	Locking   Locking   // whether the middleware locks each request's session. Default Optimistic
	Conflict  Conflict  // how commits resolve conflicts. Default Merge
	OverLimit OverLimit // what a login beyond MaxSessions does. Default DropOldest
	// Sticky declares that the load balancer routes all of a session's requests to the same node. That node then keeps
	// the lease between requests, until a peer requests it.
	Sticky      bool
	NoTurns     bool          // actions do not wait for each other, so one of two that conflict is refused
	Idle        time.Duration // idle timeout of new sessions. Default 30 m; Never for none
	FirstIdle   time.Duration // caps Idle until the visitor returns the cookie. Default 24 h; Never for none
	Absolute    time.Duration // absolute timeout of new sessions. Default Never
	MaxSessions int           // maximum sessions per user. Default 1000, at most 10,000
	LeaseWait   time.Duration // how long a request waits for a lease. Default 5 s
	MaxBytes    int           // maximum size of the stored attributes. Default 1 MiB
	// Independent has the attributes that never conflict, as names or as prefixes that end in "*". The word
	// "default" stands for defaultIndependent, and so does a nil list.
	Independent []string
	NoWait      races.Patterns // the routes that take no turns
}

// Conflict is the policy for a save that is in conflict with another request; see validate.go.
// In Request, the zero value selects the manager's setting.
type Conflict uint8

const (
	// Merge lets the save win, or drops its changes, where a stock store could have the same result.
	Merge Conflict = iota + 1
	// Strict returns a ConflictError and writes nothing, even if the save only overwrites a changed attribute.
	Strict
)

// Locking controls whether requests that modify the same session run concurrently.
type Locking uint8

const (
	// Optimistic runs requests concurrently and merges their changes on save.
	Optimistic Locking = iota + 1
	// Exclusive serializes a session's requests across all nodes. See sessiondb.Lease.
	Exclusive
)

// OverLimit is the policy for a login by a user who already has Settings.MaxSessions sessions.
type OverLimit uint8

const (
	// DropOldest evicts the oldest session. Under a limit above 32, it spares up to 32 that are in use.
	DropOldest OverLimit = iota
	// Refuse fails the login with ErrTooMany.
	Refuse
)

// maxTimeout is the longest finite timeout.
const maxTimeout = 100 * 365 * 24 * time.Hour

// CheckTimeout returns ErrInvalid unless timeout is Never or between one second and 100 years. name is used in the
// error message.
func CheckTimeout(name string, timeout time.Duration) error {
	if timeout != Never && (timeout < time.Second || timeout > maxTimeout) {
		return fmt.Errorf("%w: %s timeout of %s: use 1s to %s, or never", ErrInvalid, name, timeout, maxTimeout)
	}
	return nil
}

// CheckTimeouts validates a session's timeouts. Zero, which leaves a timeout unchanged, is valid.
func CheckTimeouts(idle, absolute time.Duration) error {
	return cmp.Or(CheckTimeout("idle", cmp.Or(idle, Never)), CheckTimeout("absolute", cmp.Or(absolute, Never)))
}
