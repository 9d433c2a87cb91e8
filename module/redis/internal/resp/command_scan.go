package resp

import (
	"errors"
	"math"
	"slices"
	"strconv"

	"klatch/module/redis/internal/keyspace"
)

// listing returns the keys of the selected database, which include the writes of the unit of work.
func (c *call) listing() keyspace.Listing {
	if c.unit != nil {
		return c.unit.List(c.database)
	}
	return c.values.List(c.ctx, c.database)
}

// failListing is like fail, for the error of a listing.
func (c *call) failListing(err error) {
	if errors.Is(err, errors.ErrUnsupported) {
		c.unsupported(c.name)
		err = errorReply("ERR this store cannot list its keys, so SCAN, KEYS, DBSIZE and RANDOMKEY do not work: " +
			"klatch store stat shows why")
	}
	c.fail(err)
}

// cursor parses the cursor of a scan as Redis does, with C's strtoul: it may have a sign, or be empty. Predis sends an
// empty one for PHP's null, with which scan loops often start.
func (c *call) cursor(text []byte) uint64 {
	if len(text) == 0 {
		return 0
	}
	sign := text[0]
	if sign == '+' || sign == '-' {
		text = text[1:]
	}
	position, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		c.failf("ERR invalid cursor")
	}
	if sign == '-' {
		return -position
	}
	return position
}

// scanOptions are the options of SCAN, HSCAN, SSCAN and ZSCAN.
type scanOptions struct {
	count    int64
	match    []byte // nil matches all
	typeName []byte // nil matches all
}

// scanOptions parses the options that follow the cursor. Only SCAN accepts TYPE.
func (c *call) scanOptions(args [][]byte) scanOptions {
	o := scanOptions{count: 10}
	if c.script && c.name == "scan" {
		o.count = 250 // each page is a store read, and the script's time limit covers all of them
	}
	for option := range slices.Chunk(args, 2) {
		switch {
		case len(option) == 1:
			c.fail(errSyntax)
		case is(option[0], "count"):
			o.count = c.integer(option[1])
			if o.count < 1 {
				c.fail(errSyntax)
			}
		case is(option[0], "match"):
			o.match = option[1]
		case is(option[0], "type") && c.name == "scan":
			o.typeName = append([]byte{}, lower(option[1])...)
		default:
			c.fail(errSyntax)
		}
	}
	return o
}

// matches reports whether name matches a client's pattern. A nil pattern matches all names.
func (c *call) matches(pattern, name []byte) bool {
	matched := pattern == nil || keyspace.MatchContext(c.ctx, pattern, name)
	return !c.stopped() && matched
}

// page examines about o.count keys from a cursor on. It returns the names that o selects and the next cursor, which is
// zero at the end.
func (c *call) page(cursor uint64, o scanOptions) (found []string, next uint64) {
	if c.stopped() {
		return nil, 0
	}
	const nameBytes = 16 // in found
	held, query := 0, keyspace.Query{Cursor: cursor, Count: int(min(o.count, math.MaxInt32)), Pattern: o.match}
	next, err := c.listing().Scan(query, func(name string, t keyspace.ValueType) error {
		if c.matches(o.match, []byte(name)) && (o.typeName == nil || string(o.typeName) == keyspace.TypeName(t)) {
			found = append(found, name)
			held = held + nameBytes + len(name)
			c.fail(c.out.hold(held))
		}
		return c.err
	})
	c.failListing(err)
	return found, next
}

func scan(c *call) {
	found, next := c.page(c.cursor(c.args[0]), c.scanOptions(c.args[1:]))
	c.out.list(strconv.FormatUint(next, 10), found)
}

func keys(c *call) {
	found, _ := c.page(0, scanOptions{count: math.MaxInt64, match: c.args[0]})
	c.out.texts(found)
}

func dbsize(c *call) {
	count, err := c.listing().Count()
	c.failListing(err)
	c.out.count(count)
}

func randomkey(c *call) {
	name, found, err := c.listing().Random()
	c.failListing(err)
	if found {
		c.out.text(name)
	} else {
		c.out.null()
	}
}

// flush implements FLUSHDB and FLUSHALL.
func flush(c *call) {
	if !isFlushMode(c.args) {
		c.fail(errSyntax)
	}
	var databases []int
	for database := range keyspace.MaxDatabases {
		if database == c.database || c.name == "flushall" {
			databases = append(databases, database)
		}
	}
	if c.err == nil {
		c.err = c.values.Flush(c.contextFor(c.request), databases...)
	}
	c.out.ok()
}

// isFlushMode reports whether args is empty, SYNC or ASYNC. The mode makes no difference here.
func isFlushMode(args [][]byte) bool {
	return len(args) == 0 || len(args) == 1 && (is(args[0], "sync") || is(args[0], "async"))
}
