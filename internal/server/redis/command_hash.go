package redis

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"

	"klatch/internal/keyspace"
	"klatch/proto"
)

const isHash = byte(proto.HashValue)

var hashCommands = []command{
	{name: "hget", arity: 3, run: hget},
	{name: "hmget", arity: -3, run: hmget},
	{name: "hgetall", arity: 2, run: hgetall},
	{name: "hkeys", arity: 2, run: hashParts(0)},
	{name: "hvals", arity: 2, run: hashParts(1)},
	{name: "hscan", arity: -3, run: hscan},
	{name: "hlen", arity: 2, run: hlen},
	{name: "hexists", arity: 3, run: hexists},
	{name: "hstrlen", arity: 3, run: hstrlen},
	{name: "hrandfield", arity: -2, run: hrandfield},
	{name: "hset", arity: -4, run: hset("hset"), writes: true},
	{name: "hmset", arity: -4, run: hset("hmset"), writes: true},
	{name: "hsetnx", arity: 4, run: hsetnx, writes: true},
	{name: "hdel", arity: -3, run: hdel, writes: true},
	{name: "hincrby", arity: 4, run: hincrby, writes: true},
	{name: "hincrbyfloat", arity: 4, run: hincrbyfloat, writes: true},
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

// get returns the value of a field, or nil if there is none.
func (f fields) get(name []byte) []byte {
	if i := f.index(name); i >= 0 {
		return f[i+1]
	}
	return nil
}

// with sets a field and reports whether it is new. It modifies f, so the caller must pass a copy.
func (f fields) with(name, text []byte) (changed fields, added bool) {
	text = append([]byte{}, text...)
	if i := f.index(name); i >= 0 {
		f[i+1] = text
		return f, false
	}
	return append(f, append([]byte{}, name...), text), true
}

// fields returns the hash at key. The result is shared and must not be modified.
func (c *call) fields(key []byte) (fields, error) {
	v, err := c.typed(key, isHash)
	if v == nil || err != nil {
		return nil, err
	}
	return v.Members, nil
}

// changeFields replaces a hash's fields, deleting the key if none remain.
func (c *call) changeFields(key []byte, changed fields) error {
	if len(changed) == 0 {
		return c.set(key, nil)
	}
	old, err := c.get(key)
	if err != nil {
		return err
	}
	next := &keyspace.Value{Type: proto.HashValue, Members: changed}
	if old != nil {
		next.Expires, next.Lock = old.Expires, old.Lock
	}
	return c.set(key, next)
}

func hget(c *call) error {
	f, err := c.fields(c.args[0])
	if err == nil {
		c.out.textOrNull(f.get(c.args[1]))
	}
	return err
}

func hmget(c *call) error {
	f, err := c.fields(c.args[0])
	c.out.array(len(c.args) - 1)
	for _, name := range c.args[1:] {
		c.out.textOrNull(f.get(name))
	}
	return err
}

func hgetall(c *call) error {
	f, err := c.fields(c.args[0])
	c.out.mapping(len(f) / 2)
	for _, part := range f {
		c.out.bulk(part)
	}
	return err
}

// hashParts returns the handler for HKEYS or HVALS.
func hashParts(first int) func(*call) error {
	return func(c *call) error {
		f, err := c.fields(c.args[0])
		c.out.array(len(f) / 2)
		for i := first; i < len(f); i += 2 {
			c.out.bulk(f[i])
		}
		return err
	}
}

func hlen(c *call) error {
	f, err := c.fields(c.args[0])
	c.out.integer(int64(len(f) / 2))
	return err
}

func hexists(c *call) error {
	f, err := c.fields(c.args[0])
	c.out.truth(f.index(c.args[1]) >= 0)
	return err
}

func hstrlen(c *call) error {
	f, err := c.fields(c.args[0])
	c.out.integer(int64(len(f.get(c.args[1]))))
	return err
}

// hrandfield replies with one field name, or with an array if a count is given. A negative count allows duplicates.
func hrandfield(c *call) error {
	f, err := c.fields(c.args[0])
	if err != nil {
		return err
	}
	if len(c.args) == 1 {
		if len(f) == 0 {
			c.out.null()
		} else {
			c.out.bulk(f[2*rand.IntN(len(f)/2)])
		}
		return nil
	}
	count, err := integer(c.args[1])
	if err != nil {
		return err
	}
	values := len(c.args) == 3 && is(c.args[2], "withvalues")
	if len(c.args) > 2 && !values {
		return errSyntax
	}
	chosen, err := f.random(count)
	if err != nil {
		return err
	}
	c.out.fields(chosen, values)
	return nil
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
	for _, i := range rand.Perm(len(f) / 2)[:min(count, int64(len(f)/2))] {
		chosen = append(chosen, f[2*i], f[2*i+1])
	}
	return chosen, nil
}

// fields writes an array of fields, with or without their values.
func (r *reply) fields(f fields, values bool) {
	if values && !r.resp3 {
		r.array(len(f))
	} else {
		r.array(len(f) / 2)
	}
	for pair := range slices.Chunk(f, 2) {
		if values && r.resp3 {
			r.array(2)
		}
		r.bulk(pair[0])
		if values {
			r.bulk(pair[1])
		}
	}
}

// hset returns the handler for HSET or HMSET.
func hset(name string) func(*call) error {
	return func(c *call) error {
		if len(c.args)%2 == 0 {
			return errArguments(name)
		}
		old, err := c.fields(c.args[0])
		if err != nil {
			return err
		}
		changed, added := slices.Clone(old), int64(0)
		for pair := range slices.Chunk(c.args[1:], 2) {
			var isNew bool
			if changed, isNew = changed.with(pair[0], pair[1]); isNew {
				added++
			}
		}
		if name == "hset" {
			c.out.integer(added)
		} else {
			c.out.ok()
		}
		return c.changeFields(c.args[0], changed)
	}
}

func hsetnx(c *call) error {
	old, err := c.fields(c.args[0])
	if err != nil || old.index(c.args[1]) >= 0 {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	changed, _ := slices.Clone(old).with(c.args[1], c.args[2])
	return c.changeFields(c.args[0], changed)
}

func hdel(c *call) error {
	old, err := c.fields(c.args[0])
	if err != nil {
		return err
	}
	changed, deleted := slices.Clone(old), int64(0)
	for _, name := range c.args[1:] {
		if i := changed.index(name); i >= 0 {
			changed = slices.Delete(changed, i, i+2)
			deleted++
		}
	}
	c.out.integer(deleted)
	if deleted == 0 {
		return nil
	}
	return c.changeFields(c.args[0], changed)
}

func hincrby(c *call) error {
	by, err := integer(c.args[2])
	if err != nil {
		return err
	}
	old, err := c.fields(c.args[0])
	if err != nil {
		return err
	}
	sum, err := addInteger(old.get(c.args[1]), by)
	if err == errNotInteger {
		return errorReply("ERR hash value is not an integer")
	}
	if err != nil {
		return err
	}
	c.out.integer(sum)
	changed, _ := slices.Clone(old).with(c.args[1], strconv.AppendInt(nil, sum, 10))
	return c.changeFields(c.args[0], changed)
}

func hincrbyfloat(c *call) error {
	if _, err := addFloat(nil, c.args[2]); err == errNotFloat {
		return err
	} else if err != nil {
		return errorReply("ERR value is NaN or Infinity")
	}
	old, err := c.fields(c.args[0])
	if err != nil {
		return err
	}
	sum, err := addFloat(old.get(c.args[1]), c.args[2])
	if err == errNotFloat {
		return errorReply("ERR hash value is not a float")
	}
	if err != nil {
		return err
	}
	c.out.bulk(sum)
	changed, _ := slices.Clone(old).with(c.args[1], sum)
	return c.changeFields(c.args[0], changed)
}
