package proto

import (
	"slices"
	"time"
)

const (
	userSchema   = 1
	userFields   = 4
	memberFields = 5

	oldMemberFields = 3 // the oldest entries end after Bound
)

// User is the record that indexes a user's sessions.
type User struct {
	Version Version
	// Epoch is the [Version] at which the record was created or all of its sessions were last revoked. A session that
	// logged in under another epoch is invalid.
	Epoch uint64
	// Sessions lists the user's sessions, oldest first. Some may have expired or been destroyed.
	Sessions []UserSession
	// Until is a time by which all listed sessions that have a timeout end, unless a write moves it.
	Until Version
	// RevokedBy identifies the request that began Epoch and is exempt from that revocation, or is 0.
	RevokedBy uint64

	newer *NewerElements
}

// UserSession is one session of a user.
type UserSession struct {
	ID     string
	Label  string    // device name shown to the user
	Bound  time.Time // when the user logged in
	Parent uint64    // as in Session
	// Expires is set if the session has a timeout. Otherwise the record must be kept while it lists the session.
	Expires bool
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
	c.Record(userSchema, userFields, 2+u.newer.Len())
	c.Version(&u.Version)
	c.Uint(&u.Epoch)
	List(c, &u.Sessions, 1, func(c *Codec, s *UserSession) {
		found := c.array(memberFields, oldMemberFields)
		c.String(&s.ID)
		c.String(&s.Label)
		c.Time(&s.Bound)
		if found > oldMemberFields {
			c.Uint(&s.Parent)
		}
		if found >= memberFields {
			c.Bool(&s.Expires)
			c.trailing(found - memberFields)
		}
	})
	if c.appended(1) {
		c.Version(&u.Until)
	}
	if c.appended(1) {
		c.Uint(&u.RevokedBy)
	}
	c.Newer(&u.newer)
}
