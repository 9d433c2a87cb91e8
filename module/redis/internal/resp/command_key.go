package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"klatch/module/redis/internal/keyspace"
)

var keyCommands = []command{
	{"ping", -1, ping, unlimited}, // load balancers use PING as a health check
	{"echo", 2, echo, reads},
	{"time", 1, timeOfDay, reads},
	{"object", -2, objectInfo, container},
	{"memory", -2, memoryUsage, container},
	{"exists", -2, exists, reads},
	{"touch", -2, exists, reads},
	{"type", 2, typeOf, reads},
	{"ttl", 2, remaining(seconds), reads},
	{"pttl", 2, remaining(milliseconds), reads},
	{"expiretime", 2, remaining(unixSeconds), reads},
	{"pexpiretime", 2, remaining(unixMilliseconds), reads},
	{"del", -2, del, writes},
	{"unlink", -2, del, writes},
	{"persist", 2, persist, writes},
	{"expire", -3, expire(seconds), writes},
	{"pexpire", -3, expire(milliseconds), writes},
	{"expireat", -3, expire(unixSeconds), writes},
	{"pexpireat", -3, expire(unixMilliseconds), writes},
	{"rename", 3, rename, writes | isolated},
	{"copy", -3, copyKey, writes | isolated},
	{"renamenx", 3, renamenx, writes | isolated},
	{"move", 3, moveToDatabase, writes | isolated},
}

func exists(c *call) {
	found := 0
	for _, key := range c.args {
		if c.get(key) != nil {
			found++
		}
	}
	c.out.count(found)
}

func del(c *call) { c.out.count(c.delete(c.args)) }

// delete removes keys and returns the number that existed.
func (c *call) delete(keys [][]byte) (deleted int) {
	for _, key := range keys {
		if c.stopped() {
			break
		}
		existed, err := c.unit.Delete(c.database, key)
		c.err = cmp.Or(err, c.out.err, c.holdUnit())
		if existed {
			deleted++
		}
	}
	return deleted
}

func typeOf(c *call) {
	name := "none"
	if v := c.get(c.args[0]); v != nil {
		name = keyspace.TypeName(v.Type)
	}
	c.out.status(name)
}

// remaining returns the handler for TTL, PTTL, EXPIRETIME or PEXPIRETIME.
func remaining(format timeFormat) func(*call) {
	return func(c *call) {
		switch v := c.get(c.args[0]); {
		case v == nil:
			c.out.integer(-2)
		case v.Expires.IsZero():
			c.out.integer(-1)
		case format.absolute:
			c.out.integer(v.Expires.UnixMilli() / format.unit.Milliseconds())
		default:
			left := time.Duration(v.Expires.UnixMilli()-c.now.UnixMilli()) * time.Millisecond
			c.out.integer(int64((left + format.unit/2) / format.unit))
		}
	}
}

func persist(c *call) {
	if v := c.get(c.args[0]); c.proceedIf(v != nil && !v.Expires.IsZero()) {
		c.expireAt(v, time.Time{})
	}
}

// expire returns the handler for EXPIRE or one of its variants.
func expire(format timeFormat) func(*call) {
	return func(c *call) {
		allowed := c.expireCondition(c.args[2:])
		at := c.moment(c.integer(c.args[1]), format)
		if v := c.get(c.args[0]); c.proceedIf(v != nil && allowed(v.Expires, at)) {
			c.expireAt(v, at)
		}
	}
}

// expireCondition parses the NX, XX, GT and LT options.
func (c *call) expireCondition(options [][]byte) (allowed func(old, next time.Time) bool) {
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
			c.failf("ERR Unsupported option %s", o)
		}
	}
	if onlyNew && (onlyOld || greater || less) {
		c.failf("ERR NX and XX, GT or LT options at the same time are not compatible")
	}
	if greater && less {
		c.failf("ERR GT and LT options at the same time are not compatible")
	}
	return func(old, next time.Time) bool {
		never := old.IsZero()
		return !(onlyNew && !never || onlyOld && never ||
			greater && (never || !next.After(old)) || less && !never && !next.Before(old))
	}
}

func rename(c *call) {
	v := c.existing(c.args[0])
	c.out.ok()
	if !bytes.Equal(c.args[0], c.args[1]) { // otherwise skip the write, which would trigger WATCH
		c.set(c.args[0], nil)
		c.set(c.args[1], v)
	}
}

func renamenx(c *call) {
	if v := c.existing(c.args[0]); c.proceedIf(c.get(c.args[1]) == nil) {
		c.set(c.args[0], nil)
		c.set(c.args[1], v)
	}
}

// existing is like get, but fails the call if the key does not exist.
func (c *call) existing(key []byte) *keyspace.Value {
	v := c.get(key)
	if v == nil {
		c.fail(errNoKey)
	}
	return v
}

func copyKey(c *call) {
	from, to, database, replace := c.args[0], c.args[1], c.database, false
	for args := c.args[2:]; len(args) > 0; args = args[1:] {
		switch {
		case is(args[0], "replace"):
			replace = true
		case is(args[0], "db") && len(args) > 1:
			database = c.databaseNumber(args[1])
			args = args[1:]
		default:
			c.fail(errSyntax)
		}
	}
	if database == c.database && bytes.Equal(from, to) {
		c.fail(errSameKey)
	}
	if v, taken := c.get(from), c.getIn(database, to); c.proceedIf(v != nil && (taken == nil || replace)) {
		c.setIn(database, to, v)
	}
}

// moveToDatabase implements MOVE.
func moveToDatabase(c *call) {
	key, database := c.args[0], c.databaseNumber(c.args[1])
	if database == c.database {
		c.fail(errSameKey)
	}
	if v, taken := c.get(key), c.getIn(database, key); c.proceedIf(v != nil && taken == nil) {
		c.set(key, nil)
		c.setIn(database, key, v)
	}
}

func ping(c *call) {
	switch n := len(c.args); {
	case n <= 1 && c.subscriberMode():
		c.out.list("pong", string(bytes.Join(c.args, nil)))
	case n == 0:
		c.out.status("PONG")
	case n == 1:
		echo(c)
	default:
		c.fail(errArguments(c.name))
	}
}

func echo(c *call) { c.out.bulk(c.args[0]) }

func timeOfDay(c *call) {
	now := c.now
	if c.unit != nil {
		now = c.unit.Time()
	}
	c.out.list(fmt.Sprint(now.Unix()), fmt.Sprint(now.Nanosecond()/1000))
}

// objectInfo implements OBJECT, with fixed replies that hold for any klatch value.
func objectInfo(c *call) {
	if len(c.args) != 2 { // only a script can get here, because request.check is skipped
		c.fail(c.errSubcommand())
		return
	}
	switch v, what := c.get(c.args[1]), c.subcommand(); {
	case v == nil:
		c.out.null()
	case what == "encoding":
		c.out.text(encoding(v))
	case what == "refcount":
		c.out.integer(1)
	case what == "idletime":
		c.out.integer(0)
	default:
		c.fail(c.errSubcommand())
	}
}

func encoding(v *keyspace.Value) string {
	switch {
	case v.Type == keyspace.ListValue:
		return "quicklist"
	case v.Type == keyspace.SortedSetValue && v.Paged:
		return "skiplist"
	case v.Type == keyspace.SetValue, v.Paged:
		return "hashtable"
	case v.Type != keyspace.StringValue:
		return "listpack"
	}
	if _, ok := integer(v.Members[0]); ok {
		return "int"
	}
	return "raw"
}

// memoryUsage implements MEMORY USAGE as the combined size of the key and its value, in bytes.
func memoryUsage(c *call) {
	c.fail(c.check())
	if c.err != nil { // calls from scripts have not been checked yet
		return
	}
	if v := c.get(c.args[1]); v == nil {
		c.out.null()
	} else {
		c.out.count(len(c.args[1]) + keyspace.Size(v))
	}
}
