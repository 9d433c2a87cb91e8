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

	newer newerElements
}

// UserSession is one session of a user.
type UserSession struct {
	ID    string
	Label string    // device name shown to the user
	Bound time.Time // when the user logged in
}

// Clone returns a mutable copy.
func (p *User) Clone() *User {
	c := *p
	c.Sessions = slices.Clone(p.Sessions)
	return &c
}

// Encode returns the msgpack encoding.
func (p *User) Encode() []byte {
	e := newRecord(userSchema, userFields, p.newer)
	e.version(p.Version)
	e.uint(p.Epoch)
	e.array(len(p.Sessions))
	for _, s := range p.Sessions {
		e.array(memberFields)
		e.string(s.ID)
		e.string(s.Label)
		e.time(s.Bound)
	}
	e.raw(p.newer.encoded)
	return e.finish()
}

// DecodeUser decodes the output of [User.Encode].
func DecodeUser(b []byte) (*User, error) {
	d := openRecord(b, userSchema, userFields)
	p := &User{Version: d.version(), Epoch: d.uint()}
	p.Sessions = list(d, memberFields, func(d *decoder) UserSession {
		return UserSession{ID: d.string(), Label: d.string(), Bound: d.time()}
	})
	p.newer = d.newer()
	return closeRecord(d, "user", p)
}
