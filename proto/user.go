package proto

import (
	"slices"
	"time"
)

const (
	userSchema   = 1
	userFields   = 6
	userAppended = 1
	memberFields = 5
	// memberAppended counts the elements of a UserSession that older nodes skip, and drop when they write the record.
	memberAppended   = 2
	revocationFields = 3
)

// User is the record that indexes a user's sessions.
type User struct {
	// Sessions lists the user's sessions, oldest first. Some may have expired or been destroyed.
	Sessions []UserSession
	// Revocations is set if the latest revocation has spared the sessions of other applications. It has the latest
	// revocation of all applications, and then that of each application since, oldest first. It applies only while
	// its last element has Epoch, so a node that does not know this field revokes all sessions.
	Revocations []Revocation
	newer       *NewerElements // the last pointer; see [Session]

	Version Version
	// Epoch is the [Version] at which the record was created or sessions were last revoked. A session that logged in
	// under another epoch is invalid, unless Revocations spares it.
	Epoch uint64
	// Until is a time by which all listed sessions that have a timeout end, unless a write moves it.
	Until Version
	// RevokedBy identifies the request that began Epoch and is exempt from that revocation, or is 0.
	RevokedBy uint64
}

// Revocation ends the sessions that have logged in under an earlier epoch.
type Revocation struct {
	Application string // empty for all applications
	Epoch       uint64
	By          uint64 // like User.RevokedBy
}

// UserSession is one session of a user.
type UserSession struct {
	ID     string
	Label  string    // device name shown to the user
	Bound  time.Time // when the user logged in
	Parent uint64    // as in Session
	// Expires is set if the session has a timeout. Otherwise the record must be kept while it lists the session.
	Expires bool

	Application string // as in Session
	IsToken     bool   // as in RememberMe
}

// Clone returns a mutable copy.
func (u *User) Clone() *User {
	c := *u
	c.Sessions = slices.Clone(u.Sessions)
	return &c
}

// Encode returns the msgpack encoding.
func (u *User) Encode() []byte { return EncodeRecord(u.wire, 0) }

// DecodeUser decodes the output of [User.Encode].
func DecodeUser(p []byte) (*User, error) {
	return DecodeRecord(p, "user", (*User).wire)
}

func (u *User) wire(c *Codec) {
	c.Record(userSchema, userFields, userAppended+u.newer.Len())
	c.Version(&u.Version)
	c.Uint(&u.Epoch)
	List(c, &u.Sessions, 1, func(c *Codec, s *UserSession) {
		unread := c.array(memberFields+memberAppended, memberFields) - memberFields
		c.String(&s.ID)
		c.String(&s.Label)
		c.Time(&s.Bound)
		c.Uint(&s.Parent)
		c.Bool(&s.Expires)
		if unread >= memberAppended {
			c.String(&s.Application)
			c.Bool(&s.IsToken)
			unread -= memberAppended
		}
		c.trailing(unread)
	})
	c.Version(&u.Until)
	c.Uint(&u.RevokedBy)
	if c.Appended(userAppended) {
		Tuples(c, &u.Revocations, revocationFields, func(c *Codec, r *Revocation) {
			c.String(&r.Application)
			c.Uint(&r.Epoch)
			c.Uint(&r.By)
		})
	}
	c.Newer(&u.newer)
}
