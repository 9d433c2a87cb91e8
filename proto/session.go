package proto

import (
	"fmt"
	"time"
)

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

	newer newerElements
}

// Clone returns a shallow copy, on which the caller may set fields and call Stamp.
func (s *Session) Clone() *Session {
	c := *s
	return &c
}

// Stamp sets the version and writer for the next write, and records it in Writes.
func (s *Session) Stamp(v Version, writer uint64) {
	s.Version, s.Writer = v, writer
	s.Writes = remember(s.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack encoding, which is deterministic.
func (s *Session) Encode() []byte {
	e := newRecord(sessionSchema, sessionFields, s.newer)
	e.buf.Grow(s.Attributes.Size() + 512)
	e.version(s.Version)
	e.uint(s.Writer)
	e.version(s.Changed)
	e.writes(s.Writes)
	e.time(s.Created)
	e.time(s.LastAccess)
	e.millis(s.Idle)
	e.millis(s.Absolute)
	e.string(s.User)
	e.uint(s.UserEpoch)
	e.string(s.Route)
	if s.Lease == nil {
		e.nil()
	} else {
		e.array(leaseFields)
		e.version(s.Lease.Token)
		e.string(s.Lease.Holder)
		e.uint(s.Lease.Writer)
		e.millis(s.Lease.TTL)
		e.version(s.Lease.Renewed)
	}
	e.attributes(s.Attributes)
	if s.Successor == nil {
		e.nil()
	} else {
		e.array(successorFields)
		e.string(s.Successor.ID)
		e.time(s.Successor.Until)
	}
	e.millis(s.FirstIdle)
	e.raw(s.newer.encoded)
	return e.finish()
}

// DecodeSession decodes the output of [Session.Encode]. The result does not alias p.
func DecodeSession(p []byte) (*Session, error) {
	d := openRecord(p, sessionSchema, sessionFields)
	return closeRecord(d, "session record", &Session{
		Version: d.version(),
		Writer:  d.uint(),
		Changed: d.version(),
		Writes:  d.writes(),

		Created:    d.time(),
		LastAccess: d.time(),
		Idle:       d.duration(),
		Absolute:   d.duration(),

		User:      d.string(),
		UserEpoch: d.uint(),
		Route:     d.string(),
		Lease:     decodeLease(d),

		Attributes: d.attributes(),
		Successor:  decodeSuccessor(d),
		FirstIdle:  d.duration(),

		newer: d.newer(),
	})
}

func decodeLease(d *decoder) *Lease {
	if d.isNil() {
		return nil
	}
	if n := d.array(leaseFields); d.err == nil && n != leaseFields {
		d.fail(fmt.Errorf("%w: lease of %d elements", ErrCorrupt, n))
	}
	return &Lease{Token: d.version(), Holder: d.string(), Writer: d.uint(), TTL: d.duration(), Renewed: d.version()}
}

func decodeSuccessor(d *decoder) *Successor {
	if d.isNil() {
		return nil
	}
	if n := d.array(successorFields); d.err == nil && n != successorFields {
		d.fail(fmt.Errorf("%w: successor of %d elements", ErrCorrupt, n))
	}
	return &Successor{ID: d.string(), Until: d.time()}
}
