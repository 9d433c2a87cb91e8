package resp

import (
	"bytes"
	"slices"
	"time"

	"klatch/module/redis/internal/keyspace"
)

// phpredis locks the session K with `SET K_LOCK host|pid NX`, reads K, and saves it with SETEX, all on one connection.
// Its session_destroy releases the lock before it deletes K. The next holder can read K in between, and would then
// resurrect it. klatch drops such a save, which has the same result as if it had preceded the delete.

// phpLock is a session lock that a connection holds.
type phpLock struct {
	key      []byte // nil if there is none
	database int
	read     bool      // the session existed when the connection last read it
	expires  time.Time // its deadline then; zero if it had none
}

func isPHPLock(key, token []byte) bool {
	return bytes.HasSuffix(key, []byte(keyspace.PHPLockSuffix)) && bytes.ContainsRune(token, '|')
}

// acquired notes a successful SET NX.
func (p *phpLock) acquired(database int, key, token []byte) {
	if isPHPLock(key, token) {
		*p = phpLock{key: slices.Clone(key), database: database}
	}
}

// guards reports whether key is the locked session.
func (p *phpLock) guards(database int, key []byte) bool {
	return p.key != nil && database == p.database && bytes.Equal(key, p.key[:len(p.key)-len(keyspace.PHPLockSuffix)])
}

// saw notes that the connection has read the locked session. v is nil if there is none.
func (p *phpLock) saw(v *keyspace.Value) {
	p.read = v != nil
	if p.read {
		p.expires = v.Expires
	}
}

// observe forgets the lock when the connection does anything but read and save the session. That includes releasing
// the lock and deleting the session. If its save path names a database, phpredis sends SELECT before each step.
func (p *phpLock) observe(r request) {
	if p.key != nil && r.name != "get" && r.name != "getex" && r.name != "setex" && r.name != "select" {
		*p = phpLock{}
	}
}

// resurrects reports whether another client has deleted the locked session since the connection read it. A session
// past its deadline is always saved: once the store has removed its record, it looks like a deleted one.
func (c *call) resurrects(key []byte) bool {
	p := &c.php
	if !p.read || !p.guards(c.database, key) || !p.expires.IsZero() && !c.now.Before(p.expires) {
		return false
	}
	if c.get(key) != nil || c.err != nil {
		return false
	}
	deleted, err := c.unit.Deleted(c.database, key)
	c.fail(err)
	return deleted
}
