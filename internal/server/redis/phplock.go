package redis

import (
	"bytes"
	"slices"
)

// phpredis locks the session K with `SET K_LOCK host|pid NX`, reads K, and saves it with SETEX, all on one connection.
// Its session_destroy releases the lock before it deletes K. The next holder can read K in between, and would then
// resurrect it. klatch drops such a save, which has the same result as if it had preceded the delete.

const phpLockSuffix = "_LOCK"

// phpLock is a session lock that a connection holds.
type phpLock struct {
	key  []byte // nil if there is none
	read bool   // the session existed when the connection last read it
}

func isPHPLock(key, token []byte) bool {
	return bytes.HasSuffix(key, []byte(phpLockSuffix)) && bytes.ContainsRune(token, '|')
}

// acquired notes a successful SET NX.
func (p *phpLock) acquired(key, token []byte) {
	if isPHPLock(key, token) {
		*p = phpLock{key: slices.Clone(key)}
	}
}

// guards reports whether key is the locked session.
func (p *phpLock) guards(key []byte) bool {
	return p.key != nil && bytes.Equal(key, p.key[:len(p.key)-len(phpLockSuffix)])
}

// observe forgets the lock when the connection does anything but read and save the session. That includes releasing
// the lock and deleting the session.
func (p *phpLock) observe(r request) {
	if p.key != nil && r.name != "get" && r.name != "getex" && r.name != "setex" {
		*p = phpLock{}
	}
}

// resurrects reports whether another client has deleted the locked session since the connection read it.
func (c *call) resurrects(key []byte) bool {
	if !c.php.read || !c.php.guards(key) || c.get(key) != nil || c.err != nil {
		return false
	}
	deleted, err := c.unit.Deleted(c.database, key)
	c.fail(err)
	return deleted
}
