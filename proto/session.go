package proto

import (
	"cmp"
	"time"
)

const (
	sessionSchema   = 2
	sessionFields   = 29
	sessionAppended = 8
	leaseFields     = 5
	endFields       = 4
	graceFields     = 4
	noticeFields    = 4
	repeatFields    = 2
	rememberFields  = 2
	twinFields      = 3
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

// End marks a session ID that is no longer current. Like a [Lease], it is immutable.
type End struct {
	At        Version   // when the ID ended
	Deleted   bool      // the record is a tombstone; otherwise it has the state from before a rotation
	Successor string    // the ID that a login or rotation issued in its place, if any
	Until     time.Time // the end of the grace period after that
	Repeat    *Repeat   // nil unless that login may be repeated
}

// Grace lists what has been written since a rotation, which requests with the previous ID may not change. Like a
// [Lease], it is immutable.
type Grace struct {
	Until   time.Time
	Cleared bool     // all attributes count as written
	Written []string // attribute names
	Added   []string // the names of counters, to which others may still add
}

// Notice marks a tombstone that keeps the last state of its session until the listener has received it. Like a [Lease],
// it is immutable.
type Notice struct {
	Session string  // the session's ID
	User    string  // the session's user
	Queued  Version // when the tombstone was written
	Claimed Version // when a consumer last claimed it, or 0
}

// Repeat marks the old ID of a guest's login that may be repeated, as by a double click, although the application does
// not know that the ID has changed. Like a [Lease], it is immutable.
type Repeat struct {
	Shown  []string // the attributes that later requests with the old ID still see: its CSRF tokens
	Issued Version  // the first version of the successor, or 0 if the guest's values are in another session
}

// Twin names the other session of a double click on a guest's login, which has the guest's values. It counts only while
// neither session has changed. Like a [Lease], it is immutable.
type Twin struct {
	ID      string
	Changed Version // that session's [Session.Changed]
	Own     Version // this session's, because nodes of 0.4.0 preserve a Twin when they change the session
}

// RememberMe is a record's part in a "remember me" login. Like a [Lease], it is immutable.
type RememberMe struct {
	Token   string // the ID of the token that logs this session's device in again
	IsToken bool   // the record is such a token: it has a user and a timeout like a session
}

// Session is a session record. Decoded records are shared between requests, so modify only a [Session.Clone].
//
// The fields with pointers come first. The garbage collector scans a record only up to its last pointer, and a node's
// heap grows by what is scanned.
type Session struct {
	Attributes Attributes
	User       string // the logged-in user, if any
	// Application names the application whose session this is. It is empty if the session's creator has named none.
	Application Name

	Created    time.Time // millisecond precision, like all times here
	LastAccess time.Time

	Writes []Write  // latest write of up to MaxWrites nodes, newest last
	Saves  []uint64 // hashes of the latest saves that had an idempotency key

	Route    string // the node that last served the session; exposed to load balancers in the cookie
	Listener string // the queue that receives the session when it ends, if any

	Lease    *Lease      // nil if the session is not locked
	Notice   *Notice     // nil unless the session has ended and awaits its listener
	Grace    *Grace      // nil if the previous ID has no access to this session
	End      *End        // nil while the ID is current
	Remember *RememberMe // nil for most sessions
	Twin     *Twin       // nil for most sessions
	newer    *NewerElements

	Version Version // of the last write, including touches
	Writer  uint64  // incarnation of the last writer
	Changed Version // of the last content change; the version that clients see

	Idle     time.Duration // idle timeout; 0 means none
	Absolute time.Duration // absolute timeout, counted from LoggedIn; 0 means none
	LoginAge time.Duration // the time from Created to the last login
	// FirstIdle, if nonzero, replaces Idle until the session's second use.
	FirstIdle time.Duration

	UserEpoch uint64 // the user's epoch at login; see [User]
	// ListedUntil is how long the record of the user is known to last: its [User.Until], or [MaxVersion] for ever.
	// In a tombstone, it is how long the ID stands for its successor, or 0 if it does not.
	ListedUntil Version
	// RemindedUntil is the [Reminder.Until] of the session's current reminder in its listener's queue, or 0 for none.
	RemindedUntil Version

	Nonce   uint64  // random; proves that a request read the session before it ended
	Unbound Version // when the user last changed without a new ID, or 0
	Parent  uint64  // a hash of the ID that this one replaced, or 0
	Request uint64  // a hash of the request that supplied the secret, or 0

	TenantEpoch Version // in which the session began; see [TenantEpoch]

	// DeletedBy is set in the tombstone of a logout. It identifies the request, which alone may log in again.
	DeletedBy uint64

	// LockedChange is the version of the last save under a lock that has changed an attribute, or 0. An older snapshot
	// may not overwrite the session.
	LockedChange Version
	// ActionChange is the version of the last real change by a request that asks for turns, or 0.
	ActionChange Version
	// PagesAfter, unless it is 0, is a version after which only pages have changed the session.
	PagesAfter Version
}

// Clone returns a shallow copy, on which the caller may set fields and call Stamp.
func (s *Session) Clone() *Session {
	c := *s
	return &c
}

// IsToken reports whether the record is a remember token.
func (s *Session) IsToken() bool { return s.Remember != nil && s.Remember.IsToken }

// RememberToken returns the ID of the session's remember token, or "".
func (s *Session) RememberToken() string {
	if s.Remember == nil {
		return ""
	}
	return s.Remember.Token
}

// LoggedIn returns the time of the last login, or Created if there was none.
func (s *Session) LoggedIn() time.Time { return s.Created.Add(s.LoginAge) }

// Stamp sets the version and writer for the next write, and records it in Writes.
func (s *Session) Stamp(v Version, writer uint64) {
	s.Version, s.Writer = v, writer
	s.Writes = Remember(s.Writes, Write{Version: v, Writer: writer})
}

// Encode returns the msgpack encoding, which is deterministic.
func (s *Session) Encode() []byte { return EncodeRecord(s.wire, s.Attributes.StoredSize()) }

// DecodeSession decodes the output of [Session.Encode]. The result does not alias p. It expands nothing; see
// [Attributes.Expand].
func DecodeSession(p []byte) (*Session, error) {
	return DecodeRecord(p, "session record", (*Session).wire)
}

// verifySession is like DecodeSession, but also checks that the attributes expand.
func verifySession(p []byte) (*Session, error) {
	s, err := DecodeSession(p)
	if err != nil {
		return nil, err
	}
	return s, s.Attributes.Expand()
}

func (s *Session) wire(c *Codec) {
	c.Record(sessionSchema, sessionFields, sessionAppended+s.newer.Len())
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
	if optional(c, &s.End, endFields) {
		c.Version(&s.End.At)
		c.Bool(&s.End.Deleted)
		c.String(&s.End.Successor)
		c.Deadline(&s.End.Until)
	}
	c.Duration(&s.FirstIdle)
	c.Duration(&s.LoginAge)
	c.Uint(&s.Nonce)
	c.Uint(&s.Parent)
	c.Uint(&s.Request)
	List(c, &s.Saves, 1, (*Codec).Uint)
	if optional(c, &s.Grace, graceFields) {
		c.Deadline(&s.Grace.Until)
		c.Bool(&s.Grace.Cleared)
		c.strings(&s.Grace.Written)
		c.strings(&s.Grace.Added)
	}
	c.String(&s.Listener)
	c.Version(&s.Unbound)
	c.Version(&s.ListedUntil)
	c.Version(&s.TenantEpoch)
	c.Version(&s.RemindedUntil)
	if optional(c, &s.Notice, noticeFields) {
		c.String(&s.Notice.Session)
		c.String(&s.Notice.User)
		c.Version(&s.Notice.Queued)
		c.Version(&s.Notice.Claimed)
	}
	c.Uint(&s.DeletedBy)
	if c.Appended(1) {
		c.Version(&s.LockedChange)
	}
	if c.Appended(4) {
		c.name(&s.Application)
		if optional(c, &s.Remember, rememberFields) {
			c.String(&s.Remember.Token)
			c.Bool(&s.Remember.IsToken)
		}
		end := cmp.Or(s.End, &End{})
		if optional(c, &end.Repeat, repeatFields) {
			c.strings(&end.Repeat.Shown)
			c.Version(&end.Repeat.Issued)
		}
		c.Version(&s.ActionChange)
	}
	if c.Appended(2) {
		var until Version // nodes of 0.4.0 preserve both elements, whoever changes the session
		if s.PagesAfter != 0 {
			until = s.Changed
		}
		c.Version(&s.PagesAfter)
		c.Version(&until)
		if until != s.Changed && s.PagesAfter != 0 {
			s.PagesAfter = 0
		}
	}
	if c.Appended(1) && optional(c, &s.Twin, twinFields) {
		c.String(&s.Twin.ID)
		c.Version(&s.Twin.Changed)
		c.Version(&s.Twin.Own)
	}
	c.Newer(&s.newer)
}
