package redis

import (
	"bytes"
	"strconv"
	"time"

	"klatch/proto"
)

var keyCommands = []command{
	{name: "ping", arity: -1, run: ping},
	{name: "echo", arity: 2, run: echo},
	{name: "time", arity: 1, run: timeOfDay},
	{name: "object", arity: -2, run: objectInfo, subcommands: map[string]int{
		"encoding": 3, "refcount": 3, "idletime": 3,
	}},
	{name: "memory", arity: -2, run: memoryUsage, subcommands: map[string]int{"usage": -3}},
	{name: "exists", arity: -2, run: exists},
	{name: "touch", arity: -2, run: exists},
	{name: "type", arity: 2, run: typeOf},
	{name: "ttl", arity: 2, run: remaining(time.Second, false)},
	{name: "pttl", arity: 2, run: remaining(time.Millisecond, false)},
	{name: "expiretime", arity: 2, run: remaining(time.Second, true)},
	{name: "pexpiretime", arity: 2, run: remaining(time.Millisecond, true)},
	{name: "del", arity: -2, run: del, writes: true},
	{name: "unlink", arity: -2, run: del, writes: true},
	{name: "persist", arity: 2, run: persist, writes: true},
	{name: "expire", arity: -3, run: expire("expire", time.Second, false), writes: true},
	{name: "pexpire", arity: -3, run: expire("pexpire", time.Millisecond, false), writes: true},
	{name: "expireat", arity: -3, run: expire("expireat", time.Second, true), writes: true},
	{name: "pexpireat", arity: -3, run: expire("pexpireat", time.Millisecond, true), writes: true},
	{name: "rename", arity: 3, run: rename, writes: true, isolated: true},
	{name: "copy", arity: -3, run: copyKey, writes: true, isolated: true},
	{name: "renamenx", arity: 3, run: renamenx, writes: true, isolated: true},
	{name: "move", arity: 3, run: moveToDatabase, writes: true, isolated: true},
}

func exists(c *call) error {
	found := int64(0)
	for _, key := range c.args {
		v, err := c.get(key)
		if err != nil {
			return err
		}
		if v != nil {
			found++
		}
	}
	c.out.integer(found)
	return nil
}

func del(c *call) error {
	deleted, err := c.delete(c.args)
	c.out.integer(deleted)
	return err
}

// delete removes keys and returns the number that existed.
func (c *call) delete(keys [][]byte) (deleted int64, err error) {
	for _, key := range keys {
		v, err := c.get(key)
		if err != nil {
			return 0, err
		}
		if v == nil {
			continue
		}
		deleted++
		if c.script { // client libraries release locks with a compare-and-delete script
			err = c.unit.Release(c.database, key)
		} else {
			err = c.set(key, nil)
		}
		if err != nil {
			return 0, err
		}
	}
	return deleted, nil
}

var typeNames = map[proto.ValueType]string{proto.StringValue: "string", proto.HashValue: "hash"}

func typeOf(c *call) error {
	v, err := c.get(c.args[0])
	if v == nil {
		c.out.status("none")
	} else {
		c.out.status(typeNames[v.Type])
	}
	return err
}

// remaining returns the handler for TTL, PTTL, EXPIRETIME or PEXPIRETIME.
func remaining(unit time.Duration, absolute bool) func(*call) error {
	return func(c *call) error {
		v, err := c.get(c.args[0])
		switch {
		case err != nil:
			return err
		case v == nil:
			c.out.integer(-2)
		case v.Expires.IsZero():
			c.out.integer(-1)
		case absolute:
			c.out.integer(v.Expires.UnixMilli() / int64(unit/time.Millisecond))
		default:
			left := time.Duration(v.Expires.UnixMilli()-c.now.UnixMilli()) * time.Millisecond
			c.out.integer(int64((left + unit/2) / unit))
		}
		return nil
	}
}

func persist(c *call) error {
	v, err := c.get(c.args[0])
	if err != nil || v == nil || v.Expires.IsZero() {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	return c.expireAt(c.args[0], v, time.Time{})
}

// expire returns the handler for EXPIRE or one of its variants.
func expire(name string, unit time.Duration, absolute bool) func(*call) error {
	return func(c *call) error {
		allowed, err := expireCondition(c.args[2:])
		if err != nil {
			return err
		}
		n, err := integer(c.args[1])
		if err != nil {
			return err
		}
		at, ok := moment(n, unit, absolute, c.unit.Now)
		if !ok {
			return errExpireTime(name)
		}
		v, err := c.get(c.args[0])
		if err != nil || v == nil || !allowed(v.Expires, at) {
			c.out.integer(0)
			return err
		}
		c.out.integer(1)
		return c.expireAt(c.args[0], v, at)
	}
}

// expireCondition parses the NX, XX, GT and LT options.
func expireCondition(options [][]byte) (allowed func(old, next time.Time) bool, err error) {
	var onlyNew, onlyOld, greater, less bool
	for _, o := range options {
		switch {
		case is(o, "nx"):
			onlyNew = true
		case is(o, "xx"):
			onlyOld = true
		case is(o, "gt"):
			greater = true
		case is(o, "lt"):
			less = true
		default:
			return nil, errorReply("ERR Unsupported option " + printable(string(o)))
		}
	}
	if onlyNew && (onlyOld || greater || less) {
		return nil, errorReply("ERR NX and XX, GT or LT options at the same time are not compatible")
	}
	if greater && less {
		return nil, errorReply("ERR GT and LT options at the same time are not compatible")
	}
	return func(old, next time.Time) bool {
		never := old.IsZero()
		return !(onlyNew && !never || onlyOld && never ||
			greater && (never || !next.After(old)) || less && !never && !next.Before(old))
	}, nil
}

func rename(c *call) error {
	v, err := c.get(c.args[0])
	if err != nil {
		return err
	}
	if v == nil {
		return errNoKey
	}
	c.out.ok()
	if bytes.Equal(c.args[0], c.args[1]) {
		return nil // skip the write, which would trigger WATCH
	}
	return c.move(c.args[0], c.args[1])
}

func renamenx(c *call) error {
	v, err := c.get(c.args[0])
	if err != nil {
		return err
	}
	if v == nil {
		return errNoKey
	}
	if taken, err := c.get(c.args[1]); err != nil || taken != nil {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	return c.move(c.args[0], c.args[1])
}

func (c *call) move(from, to []byte) error {
	v, err := c.get(from)
	if err != nil {
		return err
	}
	if err := c.set(from, nil); err != nil {
		return err
	}
	return c.set(to, v)
}

func copyKey(c *call) error {
	database, replace := c.database, false
	for args := c.args[2:]; len(args) > 0; args = args[1:] {
		switch {
		case is(args[0], "replace"):
			replace = true
		case is(args[0], "db") && len(args) > 1:
			n, err := databaseNumber(args[1])
			if err != nil {
				return err
			}
			database, args = n, args[1:]
		default:
			return errSyntax
		}
	}
	if database == c.database && bytes.Equal(c.args[0], c.args[1]) {
		return errSameKey
	}
	v, err := c.get(c.args[0])
	if err != nil {
		return err
	}
	taken, err := c.unit.Get(database, c.args[1])
	if err != nil || v == nil || taken != nil && !replace {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	return c.unit.Set(database, c.args[1], v)
}

// moveToDatabase implements MOVE.
func moveToDatabase(c *call) error {
	database, err := databaseNumber(c.args[1])
	if err != nil {
		return err
	}
	if database == c.database {
		return errSameKey
	}
	v, err := c.get(c.args[0])
	if err != nil {
		return err
	}
	taken, err := c.unit.Get(database, c.args[0])
	if err != nil || v == nil || taken != nil {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	if err := c.set(c.args[0], nil); err != nil {
		return err
	}
	return c.unit.Set(database, c.args[0], v)
}

func ping(c *call) error {
	switch len(c.args) {
	case 0:
		c.out.status("PONG")
	case 1:
		c.out.bulk(c.args[0])
	default:
		return errArguments("ping")
	}
	return nil
}

func echo(c *call) error {
	c.out.bulk(c.args[0])
	return nil
}

func timeOfDay(c *call) error {
	c.out.texts([]string{strconv.FormatInt(c.now.Unix(), 10), strconv.Itoa(c.now.Nanosecond() / 1000)})
	return nil
}

// objectInfo implements OBJECT, with fixed replies that hold for any klatch value.
func objectInfo(c *call) error {
	if len(c.args) != 2 {
		return errSubcommand("OBJECT", c.args[0])
	}
	v, err := c.get(c.args[1])
	if err != nil {
		return err
	}
	if v == nil {
		c.out.null()
		return nil
	}
	switch {
	case is(c.args[0], "encoding") && v.Type == proto.StringValue:
		if _, err := integer(v.Members[0]); err == nil {
			c.out.text("int")
		} else {
			c.out.text("raw")
		}
	case is(c.args[0], "encoding"):
		c.out.text("listpack")
	case is(c.args[0], "refcount"):
		c.out.integer(1)
	case is(c.args[0], "idletime"):
		c.out.integer(0)
	default:
		return errSubcommand("OBJECT", c.args[0])
	}
	return nil
}

// memoryUsage implements MEMORY USAGE as the combined size of the key and its value, in bytes.
func memoryUsage(c *call) error {
	if !is(c.args[0], "usage") {
		return errSubcommand("MEMORY", c.args[0])
	}
	v, err := c.get(c.args[1])
	if err != nil {
		return err
	}
	if v == nil {
		c.out.null()
		return nil
	}
	bytes := len(c.args[1])
	for _, part := range v.Members {
		bytes += len(part)
	}
	c.out.integer(int64(bytes))
	return nil
}
