package proto

import "time"

const (
	sessionSchema = 1
	sessionFields = 16
	leaseFields   = 5

	successorFields = 2
)

// Lease is a lock on a session: until it expires, only its holder may change the session's attributes. A Lease is
// shared between clones of a record, so replace it rather than modifying it.
type Lease struct {
	Token  Version // fencing token: the record's version at acquisition
	Holder string  // the node that acquired the lease
	// Writer is the incarnation that holds the lease for its own requests. It is 0 if a client holds the lease, in
	// which case any node may serve that client.
	Writer uint64
	// TTL is the lease's lifetime after each renewal. Other nodes measure it from when they first observe the renewal.
	TTL time.Duration
	// Renewed is the record's version at the last renewal, initially Token.
	Renewed Version
}

// Successor names the session that replaced this one when its ID was rotated. The old record remains readable for a
// grace period.
type Successor struct {
	ID    string
	Until time.Time // when the old record expires
}

// Session is a session record. Decoded records are shared between requests, so modify only a [Session.Clone].
type Session struct {
	Version Version // of the last write, including touches
	Writer  uint64  // incarnation of the last writer
	Changed Version // of the last content change; the version that clients see
	Writes  []Write // latest write of up to MaxWrites nodes, newest last

	Created    time.Time // millisecond precision, like all times here
	LastAccess time.Time
	Idle       time.Duration // idle timeout; 0 means none
	Absolute   time.Duration // absolute timeout, counted from Created; 0 means none
	// FirstIdle, if nonzero, replaces Idle until the session's second use.
	FirstIdle time.Duration

	User      string // the logged-in user, if any
	UserEpoch uint64 // the user's epoch at login; see [User]
	Route     string // the node that last served the session; exposed to load balancers in the cookie
	Lease     *Lease // nil if the session is not locked

	Attributes Attributes

	Successor *Successor // set once the ID has been rotated

	newer *NewerElements
}

// Clone returns a shallow copy, on which the caller may set fields and call Stamp.
func (s *Session) Clone() *Session {
	c := *s
	return &c
}

// Stamp sets the version and writer for the next write, and records it in Writes.
func (s *Session) Stamp(v Version, writer uint64) {
	s.Version, s.Writer = v, writer
	s.Writes = Remember(s.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack encoding, which is deterministic.
func (s *Session) Encode() []byte { return EncodeRecord(s.wire, s.Attributes.Size()) }

// DecodeSession decodes the output of [Session.Encode]. The result does not alias p.
func DecodeSession(p []byte) (*Session, error) {
	return DecodeRecord(p, "session record", (*Session).wire)
}

func (s *Session) wire(c *Codec) {
	c.Record(sessionSchema, sessionFields, s.newer.Len())
	c.Version(&s.Version)
	c.Uint(&s.Writer)
	c.Version(&s.Changed)
	c.Writes(&s.Writes)
	c.Time(&s.Created)
	c.Time(&s.LastAccess)
	c.Duration(&s.Idle)
	c.Duration(&s.Absolute)
	c.String(&s.User)
	c.Uint(&s.UserEpoch)
	c.String(&s.Route)
	if optional(c, &s.Lease, leaseFields) {
		c.Version(&s.Lease.Token)
		c.String(&s.Lease.Holder)
		c.Uint(&s.Lease.Writer)
		c.Duration(&s.Lease.TTL)
		c.Version(&s.Lease.Renewed)
	}
	c.attributes(&s.Attributes)
	if optional(c, &s.Successor, successorFields) {
		c.String(&s.Successor.ID)
		c.Time(&s.Successor.Until)
	}
	c.Duration(&s.FirstIdle)
	c.Newer(&s.newer)
}
