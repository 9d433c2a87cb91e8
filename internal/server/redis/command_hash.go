package redis

import (
	"bytes"
	"math/rand/v2"
	"slices"

	"klatch/internal/keyspace"
	"klatch/proto"
)

var hashCommands = []command{
	{"hget", 3, hget, reads},
	{"hmget", -3, hmget, reads},
	{"hgetall", 2, hgetall, reads},
	{"hkeys", 2, hashParts(0), reads},
	{"hvals", 2, hashParts(1), reads},
	{"hscan", -3, hscan, reads},
	{"hlen", 2, hlen, reads},
	{"hexists", 3, hexists, reads},
	{"hstrlen", 3, hstrlen, reads},
	{"hrandfield", -2, hrandfield, reads},
	{"hset", -4, hset, writes},
	{"hmset", -4, hset, writes},
	{"hsetnx", 4, hsetnx, writes},
	{"hdel", -3, hdel, writes},
	{"hincrby", 4, hincrby, writes},
	{"hincrbyfloat", 4, hincrbyfloat, writes},
}

// fields holds a hash as alternating names and values.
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

// maxLinearSearches is the number of searches up to which scanning the fields is cheaper than indexing them.
const maxLinearSearches = 16

// fieldIndex speeds up repeated searches in one hash. It maps names to positions, or is nil if the searches are few.
type fieldIndex map[string]int

// indexFor returns an index of f for the given number of searches.
func (f fields) indexFor(searches int) fieldIndex {
	if searches <= maxLinearSearches {
		return nil
	}
	index := make(fieldIndex, len(f)/2)
	for i := 0; i < len(f); i += 2 {
		index[string(f[i])] = i
	}
	return index
}

// find is like f.index.
func (index fieldIndex) find(f fields, name []byte) int {
	if index == nil {
		return f.index(name)
	}
	if i, ok := index[string(name)]; ok {
		return i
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

// fieldsOf returns the fields of a hash, which may be nil. The result is shared and must not be modified.
func fieldsOf(v *keyspace.Value) fields {
	if v == nil {
		return nil
	}
	return v.Members
}

func newHash(f fields) *keyspace.Value { return &keyspace.Value{Type: proto.HashValue, Members: f} }

// fields returns the hash at the command's key.
func (c *call) fields() fields { return fieldsOf(c.typed(c.args[0], proto.HashValue)) }

// setField sets the field named by the command's second argument.
func (c *call) setField(text []byte) {
	c.update(newHash(slices.Clone(c.fields()).with(c.args[1], text)))
}

func hget(c *call)    { c.out.textOrNull(c.fields().get(c.args[1])) }
func hlen(c *call)    { c.out.count(len(c.fields()) / 2) }
func hexists(c *call) { c.out.truth(c.fields().index(c.args[1]) >= 0) }
func hstrlen(c *call) { c.out.count(len(c.fields().get(c.args[1]))) }

func hmget(c *call) {
	f := c.fields()
	c.out.array(len(c.args) - 1)
	index := f.indexFor(len(c.args) - 1)
	for _, name := range c.args[1:] {
		if i := index.find(f, name); i >= 0 {
			c.out.textOrNull(f[i+1])
		} else {
			c.out.null()
		}
	}
}

func hgetall(c *call) {
	f := c.fields()
	c.out.mapping(len(f) / 2)
	c.out.bulks(f)
}

// hashParts returns the handler for HKEYS or HVALS.
func hashParts(first int) func(*call) {
	return func(c *call) {
		f := c.fields()
		c.out.array(len(f) / 2)
		for i := first; i < len(f); i += 2 {
			c.out.bulk(f[i])
		}
	}
}

// hrandfield replies with one field name, or with an array if a count is given. A negative count allows duplicates.
func hrandfield(c *call) {
	f := c.fields()
	if len(c.args) == 1 {
		if len(f) == 0 {
			c.out.null()
		} else {
			c.out.bulk(f[2*rand.IntN(len(f)/2)])
		}
		return
	}
	count, values := c.integer(c.args[1]), len(c.args) == 3 && is(c.args[2], "withvalues")
	if len(c.args) > 2 && !values {
		c.fail(errSyntax)
	}
	chosen, err := f.random(count)
	c.fail(err)
	c.out.fields(chosen, values)
}

// maxRandom caps the number of fields that HRANDFIELD returns when duplicates are allowed.
const maxRandom = 100_000

// random samples count fields without replacement or, if count is negative, -count fields with replacement.
func (f fields) random(count int64) (chosen fields, err error) {
	if len(f) == 0 {
		return nil, nil
	}
	for bytes := 0; count < 0; count++ {
		i := 2 * rand.IntN(len(f)/2)
		chosen = append(chosen, f[i], f[i+1])
		if bytes += len(f[i]) + len(f[i+1]); bytes > maxResult || count < -maxRandom {
			return nil, errorReply("ERR value is out of range")
		}
	}
	// This is a partial Fisher-Yates shuffle. It records only the displaced fields, so its cost follows count.
	displaced := map[int]int{} // from a position to the distance of the field that now occupies it
	for left := len(f) / 2; left > 0 && count > 0; left, count = left-1, count-1 {
		at, last := rand.IntN(left), left-1
		i := at + displaced[at]
		displaced[at] = last + displaced[last] - at
		chosen = append(chosen, f[2*i], f[2*i+1])
	}
	return chosen, nil
}

// fields writes an array of fields, with or without their values.
func (r *reply) fields(f fields, values bool) {
	if values && !r.resp3 {
		r.array(len(f))
		r.bulks(f)
		return
	}
	r.array(len(f) / 2)
	for pair := range slices.Chunk(f, 2) {
		if values {
			r.array(2)
			r.bulks(pair)
		} else {
			r.bulk(pair[0])
		}
	}
}

// hset implements HSET and HMSET.
func hset(c *call) {
	pairs, old := c.pairs(c.args[1:]), c.fields()
	if c.err != nil {
		return
	}
	changed, index := slices.Clone(old), old.indexFor(len(c.args)/2)
	for name, text := range pairs {
		i := index.find(changed, name)
		if i < 0 {
			i, changed = len(changed), append(changed, append([]byte{}, name...), nil)
			if index != nil {
				index[string(name)] = i
			}
		}
		changed[i+1] = append([]byte{}, text...)
	}
	if c.name == "hset" {
		c.out.count((len(changed) - len(old)) / 2)
	} else {
		c.out.ok()
	}
	c.update(newHash(changed))
}

func hsetnx(c *call) {
	if c.proceedIf(c.fields().index(c.args[1]) < 0) {
		c.setField(c.args[2])
	}
}

func hdel(c *call) {
	old, deleted := c.fields(), map[int]bool{}
	index := old.indexFor(len(c.args) - 1)
	for _, name := range c.args[1:] {
		if i := index.find(old, name); i >= 0 {
			deleted[i] = true
		}
	}
	changed := make(fields, 0, len(old)-2*len(deleted))
	for i := 0; i < len(old); i += 2 {
		if !deleted[i] {
			changed = append(changed, old[i], old[i+1])
		}
	}
	c.out.count(len(deleted))
	switch {
	case len(deleted) == 0:
	case len(changed) == 0:
		c.set(c.args[0], nil)
	default:
		c.update(newHash(changed))
	}
}

func hincrby(c *call) {
	by := c.integer(c.args[2])
	c.setField(c.addInteger(c.fields().get(c.args[1]), by, errorReply("ERR hash value is not an integer")))
}

func hincrbyfloat(c *call) {
	by := c.float(c.args[2], errNotFloat)
	if by.IsInf() {
		c.failf("ERR value is NaN or Infinity")
	}
	old := c.float(c.fields().get(c.args[1]), errorReply("ERR hash value is not a float"))
	c.setField(c.addFloats(old, by))
}
