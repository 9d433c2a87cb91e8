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

// User is the record of one user. It lists the user's sessions.
type User struct {
	Version Version
	// Epoch grows each time all sessions of the user are revoked. A session has ended if its login was in an earlier epoch.
	Epoch uint64
	// Sessions are the sessions of the user, oldest first. Some may have ended.
	Sessions []UserSession

	newer newerElements
}

// UserSession is one session of a user.
type UserSession struct {
	ID    string
	Label string    // the name of the device, so that the user recognises the session
	Bound time.Time // when the user logged in
}

// Clone returns a copy that the caller may change.
func (p *User) Clone() *User {
	c := *p
	c.Sessions = slices.Clone(p.Sessions)
	return &c
}

// Encode returns the msgpack form.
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

// DecodeUser reads the msgpack form.
func DecodeUser(b []byte) (*User, error) {
	d := openRecord(b, userSchema, userFields)
	p := &User{Version: d.version(), Epoch: d.uint()}
	p.Sessions = list(d, memberFields, func(d *decoder) UserSession {
		return UserSession{ID: d.string(), Label: d.string(), Bound: d.time()}
	})
	p.newer = d.newer()
	return closeRecord(d, "user", p)
}
