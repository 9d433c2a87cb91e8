package session

import (
	"cmp"
	"time"
)

// Never turns a limit off. A session without limits lives until it is deleted.
const Never time.Duration = -1

// Settings can differ between tenants. The zero value of a field means its default.
type Settings struct {
	Locking   Locking   // whether the middleware locks the session for each request. Default Optimistic
	Conflict  Conflict  // what a commit does by default. Default Merge
	OverLimit OverLimit // what a login beyond MaxSessions does. Default DropOldest
	// WriteBehind acknowledges a commit before the store has it. Until the node has written the change, only this node
	// shows it, and a crash loses it. Commits that create, delete, rotate or lock a session, change its timeouts or have
	// a precondition are always synchronous.
	WriteBehind bool
	// Set Sticky if your load balancer sends all requests of a session to the same node. This node then keeps the lease of the
	// session between requests, until another node asks for it.
	Sticky      bool
	Idle        time.Duration // idle timeout of new sessions. Default 30 m; Never for none
	FirstIdle   time.Duration // idle timeout until the visitor first sends the cookie. Default 10 m; with Never, only Idle applies
	Absolute    time.Duration // absolute timeout of new sessions. Default Never
	MaxSessions int           // highest number of sessions of one user. Default 1000, at most 10,000
	LeaseWait   time.Duration // how long a request waits for a lease. Default 5 s
	MaxBytes    int           // highest size of one stored session. Default 1 MiB
}

func (s Settings) withDefaults() Settings {
	s.Locking = cmp.Or(s.Locking, Optimistic)
	s.Conflict = cmp.Or(s.Conflict, Merge)
	s.Idle = cmp.Or(s.Idle, 30*time.Minute)
	s.FirstIdle = cmp.Or(s.FirstIdle, 10*time.Minute)
	s.Absolute = cmp.Or(s.Absolute, Never)
	s.MaxSessions = min(cmp.Or(s.MaxSessions, defaultMaxSessions), maxListed)
	s.LeaseWait = cmp.Or(s.LeaseWait, 5*time.Second)
	s.MaxBytes = cmp.Or(s.MaxBytes, 1<<20)
	return s
}

// Conflict says what a save does if another request has changed the same attribute since the session was loaded. In
// CommitOptions, the zero value stands for the setting of the manager.
type Conflict uint8

const (
	// Merge lets the last writer win. Changes of different attributes are all kept.
	Merge Conflict = iota + 1
	// Strict returns a ConflictError and writes nothing.
	Strict
)
