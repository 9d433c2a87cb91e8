package proto

import (
	"slices"
	"time"
)

const (
	principalSchema = 1
	principalFields = 4
	memberFields    = 3
)

// Principal is the record of one user. It lists the user's sessions.
type Principal struct {
	Version Version
	// Epoch grows each time all sessions of the user are revoked. A session has ended if its login was in an earlier epoch.
	Epoch uint64
	// Sessions are the sessions of the user, oldest first. Some may have ended.
	Sessions []PrincipalSession

	newer newerElements
}

// PrincipalSession is one session of a user.
type PrincipalSession struct {
	ID    string
	Label string    // the name of the device, so that the user recognises the session
	Bound time.Time // when the user logged in
}

// Clone returns a copy that the caller may change.
func (p *Principal) Clone() *Principal {
	c := *p
	c.Sessions = slices.Clone(p.Sessions)
	return &c
}

// Encode returns the msgpack form.
func (p *Principal) Encode() []byte {
	e := newRecord(principalSchema, principalFields, p.newer)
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

// DecodePrincipal reads the msgpack form.
func DecodePrincipal(b []byte) (*Principal, error) {
	d := openRecord(b, principalSchema, principalFields)
	p := &Principal{Version: d.version(), Epoch: d.uint()}
	p.Sessions = list(d, memberFields, func(d *decoder) PrincipalSession {
		return PrincipalSession{ID: d.string(), Label: d.string(), Bound: d.time()}
	})
	p.newer = d.newer()
	return closeRecord(d, "principal", p)
}
