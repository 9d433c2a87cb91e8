package proto

import (
	"slices"
	"time"
)

const (
	userSchema   = 1
	userFields   = 4
	memberFields = 3
)

// User is the record that indexes a user's sessions.
type User struct {
	Version Version
	// Epoch is incremented to revoke all of the user's sessions. A session that logged in under an earlier epoch is
	// invalid.
	Epoch uint64
	// Sessions lists the user's sessions, oldest first. Some may have expired or been destroyed.
	Sessions []UserSession

	newer *newerElements
}

// UserSession is one session of a user.
type UserSession struct {
	ID    string
	Label string    // device name shown to the user
	Bound time.Time // when the user logged in
}

// Clone returns a mutable copy.
func (u *User) Clone() *User {
	c := *u
	c.Sessions = slices.Clone(u.Sessions)
	return &c
}

// Encode returns the msgpack encoding.
func (u *User) Encode() []byte { return encodeRecord(u.wire, 0) }

// DecodeUser decodes the output of [User.Encode].
func DecodeUser(p []byte) (*User, error) {
	return decodeRecord(p, "user", (*User).wire)
}

func (u *User) wire(c *codec) {
	c.record(userSchema, userFields, u.newer.len())
	c.version(&u.Version)
	c.uint(&u.Epoch)
	tuples(c, &u.Sessions, memberFields, func(c *codec, s *UserSession) {
		c.string(&s.ID)
		c.string(&s.Label)
		c.time(&s.Bound)
	})
	c.newer(&u.newer)
}
