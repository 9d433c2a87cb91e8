package resp

import (
	"bytes"

	"klatch/module/redis/internal/keyspace"
)

var hashCommands = []command{
	{"hget", 3, hget, reads},
	{"hmget", -3, hmget, reads},
	{"hgetall", 2, hgetall, reads},
	{"hkeys", 2, hkeys, reads},
	{"hvals", 2, hvals, reads},
	{"hscan", -3, scanMembers(keyspace.HashValue), reads},
	{"hlen", 2, hlen, reads},
	{"hexists", 3, hexists, reads},
	{"hstrlen", 3, hstrlen, reads},
	{"hset", -4, hset, writes},
	{"hmset", -4, hset, writes},
	{"hsetnx", 4, hsetnx, writes},
	{"hdel", -3, hdel, writes},
	{"hincrby", 4, hincrby, writes},
	{"hincrbyfloat", 4, hincrbyfloat, writes},
}

// fields holds alternating names and values, such as arguments or the stored scripts.
type fields [][]byte

// index returns the position of name in f, or -1.
func (f fields) index(name []byte) int {
	for i := 0; i < len(f); i += 2 {
		if bytes.Equal(f[i], name) {
			return i
		}
	}
	return -1
}

// get returns the value of a field, or nil if there is none.
func (f fields) get(name []byte) []byte {
	if i := f.index(name); i >= 0 {
		return f[i+1]
	}
	return nil
}

// all iterates over the names and values.
func (f fields) all(yield func(name, text []byte) bool) {
	for len(f) > 1 && yield(f[0], f[1]) {
		f = f[2:]
	}
}

// with sets a field. It modifies f, so the caller must pass a copy.
func (f fields) with(name, text []byte) fields {
	text = append([]byte{}, text...)
	if i := f.index(name); i >= 0 {
		f[i+1] = text
		return f
	}
	return append(f, append([]byte{}, name...), text)
}

// fieldsOf returns the fields of an internal hash, which may be nil. The result is shared and must not be modified.
func fieldsOf(v *keyspace.Value) fields {
	if v == nil {
		return nil
	}
	return v.Members
}

func newHash(f fields) *keyspace.Value { return &keyspace.Value{Type: keyspace.HashValue, Members: f} }

// hash returns the hash at the command's key.
func (c *call) hash() *collection { return c.collection(c.args[0], keyspace.HashValue) }

func hget(c *call)    { c.out.textOrNull(c.hash().Field(c.args[1])) }
func hlen(c *call)    { c.out.count(c.hash().Len()) }
func hexists(c *call) { c.out.truth(c.hash().Field(c.args[1]) != nil) }
func hstrlen(c *call) { c.out.count(len(c.hash().Field(c.args[1]))) }

func hmget(c *call) {
	h := c.hash()
	c.out.array(len(c.args) - 1)
	for _, name := range c.args[1:] {
		c.out.textOrNull(h.Field(name))
	}
}

func hgetall(c *call) {
	h := c.hash()
	c.out.mapping(h.Len())
	for field := range h.Fields(0, h.Len()) {
		c.out.bulk(field.Key)
		c.out.bulk(field.Data)
	}
}

func hkeys(c *call) {
	h := c.hash()
	c.out.array(h.Len())
	for field := range h.Fields(0, h.Len()) {
		c.out.bulk(field.Key)
	}
}

func hvals(c *call) {
	h := c.hash()
	c.out.array(h.Len())
	for field := range h.Fields(0, h.Len()) {
		c.out.bulk(field.Data)
	}
}

// hset implements HSET and HMSET.
func hset(c *call) {
	pairs := c.pairs(c.args[1:])
	h := c.hash()
	added := 0
	for name, text := range pairs {
		if h.SetField(name, text) {
			added++
		}
	}
	if c.name == "hset" {
		c.out.count(added)
	} else {
		c.out.ok()
	}
}

func hsetnx(c *call) {
	if h := c.hash(); c.proceedIf(h.Field(c.args[1]) == nil) {
		h.SetField(c.args[1], c.args[2])
	}
}

func hdel(c *call) {
	h, deleted := c.hash(), 0
	for _, name := range c.args[1:] {
		if h.DeleteField(name) {
			deleted++
		}
	}
	c.out.count(deleted)
}

func hincrby(c *call) {
	by, h := c.integer(c.args[2]), c.hash()
	h.SetField(c.args[1], c.addInteger(h.Field(c.args[1]), by, errorReply("ERR hash value is not an integer")))
}

func hincrbyfloat(c *call) {
	by := c.float(c.args[2], errNotFloat)
	if by.IsInf() {
		c.failf("ERR value is NaN or Infinity")
	}
	h := c.hash()
	old := c.float(h.Field(c.args[1]), errorReply("ERR hash value is not a float"))
	h.SetField(c.args[1], c.addFloats(old, by))
}
