package sessiondb

import (
	"cmp"
	"time"

	"klatch/internal/record/quota"
)

// Never disables a timeout. A session without timeouts lives until it is deleted.
const Never time.Duration = -1

// Settings are the per-tenant session settings. Zero fields take their defaults.
type Settings struct {
	Locking   Locking   // whether the middleware locks each request's session. Default Optimistic
	Conflict  Conflict  // how commits resolve conflicts. Default Merge
	OverLimit OverLimit // what a login beyond MaxSessions does. Default DropOldest
	// WriteBehind acknowledges a commit before the store has it. Until the node has written the change, only this node
	// shows it, and a crash loses it. Commits that create, delete, rotate or lock a session, change its timeouts or
	// have a precondition are always synchronous.
	WriteBehind bool
	// Sticky declares that the load balancer routes all of a session's requests to the same node. That node then keeps
	// the lease between requests, until a peer requests it.
	Sticky      bool
	Idle        time.Duration // idle timeout of new sessions. Default 30 m; Never for none
	FirstIdle   time.Duration // caps Idle until the visitor returns the cookie. Default 24 h; Never for none
	Absolute    time.Duration // absolute timeout of new sessions. Default Never
	MaxSessions int           // maximum sessions per user. Default 1000, at most 10,000
	LeaseWait   time.Duration // how long a request waits for a lease. Default 5 s
	MaxBytes    int           // maximum size of a stored session. Default 1 MiB
}

func (s Settings) withDefaults() Settings {
	s.Locking = cmp.Or(s.Locking, Optimistic)
	s.Conflict = cmp.Or(s.Conflict, Merge)
	s.Idle = cmp.Or(s.Idle, 30*time.Minute)
	s.FirstIdle = cmp.Or(s.FirstIdle, 24*time.Hour)
	s.Absolute = cmp.Or(s.Absolute, Never)
	s.MaxSessions = min(cmp.Or(s.MaxSessions, defaultMaxSessions), maxListed)
	s.LeaseWait = cmp.Or(s.LeaseWait, 5*time.Second)
	s.MaxBytes = cmp.Or(s.MaxBytes, 1<<20)
	return s
}

// scarceFirstIdle caps Settings.FirstIdle while space for sessions is running out. Clients that ignore cookies start a
// session with every request, and would otherwise take the space that logins need.
const scarceFirstIdle = 10 * time.Minute

// firstIdle returns the cap on the idle timeout of a new visitor's session, or zero for none.
func (m *Manager) firstIdle() time.Duration {
	first := max(m.settings.FirstIdle, 0)
	if m.records.Quotas.Scarce(m.tenant, quota.Sessions) {
		return min(first, scarceFirstIdle)
	}
	return first
}

// Conflict is the policy for a save when another request has modified the same attribute since the session was loaded.
// In CommitOptions, the zero value selects the manager's setting.
type Conflict uint8

const (
	// Merge is last-writer-wins per attribute. Changes to different attributes are all kept.
	Merge Conflict = iota + 1
	// Strict returns a ConflictError and writes nothing.
	Strict
)

// Locking controls whether requests that modify the same session run concurrently.
type Locking uint8

const (
	// Optimistic runs requests concurrently and merges their changes on save.
	Optimistic Locking = iota + 1
	// Exclusive serializes a session's requests across all nodes. See [Lease].
	Exclusive
)
