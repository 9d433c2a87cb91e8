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

// Lease is a lock on a session. Until it expires, only its holder may change the session's attributes. Several copies of a
// record may share a Lease. So do not change a Lease: replace it by a new one.
type Lease struct {
	Token  Version // the record's version when the lease was acquired; a fencing token, because it grows with each lease
	Holder string  // the node that acquired the lease
	// Writer is the boot of the node that holds the lease for its own requests. It is 0 if a client holds the lease. Any
	// node may then serve this client.
	Writer uint64
	// TTL is how long the lease lives after the last renewal. Another node counts this time from the moment when it first
	// saw this renewal.
	TTL time.Duration
	// Renewed is the record's version at the last renewal. Before the first renewal it equals Token.
	Renewed Version
}

// Successor names the session that has replaced this one after a change of the id. The old record stays readable until the
// time Until.
type Successor struct {
	ID    string
	Until time.Time // when the old record expires
}

// Session is the record of one session. Several requests share one decoded record, so do not change it: change a
// [Session.Clone].
type Session struct {
	Version Version // of the last write, even if this write only saved the time of the last access
	Writer  uint64  // the boot of the node that made the last write
	Changed Version // of the last change to the content; this is the version that clients see
	Writes  []Write // the last writes of up to MaxWrites nodes, newest last

	Created    time.Time // in whole milliseconds, like all times here
	LastAccess time.Time
	Idle       time.Duration // the session ends if it is not used for this time; 0 means no limit
	Absolute   time.Duration // the session ends this long after Created; 0 means no limit
	// FirstIdle is used instead of Idle until the second use of the session. 0 means that Idle is used from the start.
	FirstIdle time.Duration

	User      string // the user that the session belongs to, or empty
	UserEpoch uint64 // the epoch of the user's record at the login; see [User]
	Route     string // the node that served the session last; the load balancer reads it in the cookie
	Lease     *Lease // nil if the session is not locked

	Attributes Attributes

	Successor *Successor // set after a change of the id; otherwise nil

	newer newerElements
}

// Clone returns a copy. The caller may set its fields and call Stamp.
func (s *Session) Clone() *Session {
	c := *s
	return &c
}

// Stamp sets the version and the writer for the next write, and adds the write to Writes.
func (s *Session) Stamp(v Version, writer uint64) {
	s.Version, s.Writer = v, writer
	s.Writes = remember(s.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack form. It is the same for equal records.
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

// DecodeSession reads the msgpack form. The record does not share memory with p.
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
