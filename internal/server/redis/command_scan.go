package redis

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"

	"klatch/internal/keyspace"
)

// list returns the selected database's keys after the given cursor position.
func (c *call) list(after uint64) (all []keyspace.Entry) {
	if c.err == nil {
		all, c.err = c.values.List(c.ctx, c.database, after)
	}
	if errors.Is(c.err, errors.ErrUnsupported) {
		c.err = errorReply("ERR this store cannot list its keys, so SCAN, KEYS, DBSIZE and RANDOMKEY do not work")
	}
	return all
}

// cursor parses the cursor of SCAN or HSCAN.
func (c *call) cursor(text []byte) uint64 {
	position, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		c.failf("ERR invalid cursor")
	}
	return position
}

// scanOptions are the options of SCAN and HSCAN.
type scanOptions struct {
	count    int64
	match    []byte // nil matches all
	typeName string // empty matches all
}

// scanOptions parses the options that follow the cursor. Only SCAN accepts TYPE.
func (c *call) scanOptions(args [][]byte) scanOptions {
	o := scanOptions{count: 10}
	for option := range slices.Chunk(args, 2) {
		switch {
		case len(option) == 1:
			c.fail(errSyntax)
		case is(option[0], "count"):
			if o.count = c.integer(option[1]); o.count < 1 {
				c.fail(errSyntax)
			}
		case is(option[0], "match"):
			o.match = option[1]
		case is(option[0], "type") && c.name == "scan":
			o.typeName = string(lower(option[1]))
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

// names returns the names of the entries that o selects.
func (c *call) names(o scanOptions, entries []keyspace.Entry) (found []string) {
	for _, e := range entries {
		if c.matches(o.match, []byte(e.Name)) && (o.typeName == "" || o.typeName == typeNames[e.Type]) {
			found = append(found, e.Name)
		}
	}
	return found
}

func scan(c *call) {
	after, o := c.cursor(c.args[0]), c.scanOptions(c.args[1:])
	page, next := c.list(after), uint64(0)
	if c.err == nil && int64(len(page)) > o.count {
		page, next = page[:o.count], page[o.count-1].Position
	}
	c.out.list(strconv.FormatUint(next, 10), c.names(o, page))
}

func keys(c *call) { c.out.texts(c.names(scanOptions{match: c.args[0]}, c.list(0))) }

func dbsize(c *call) { c.out.count(len(c.list(0))) }

func randomkey(c *call) {
	if all := c.list(0); len(all) == 0 {
		c.out.null()
	} else {
		c.out.text(all[rand.IntN(len(all))].Name)
	}
}

// flush implements FLUSHDB and FLUSHALL.
func flush(c *call) {
	if !isFlushMode(c.args) {
		c.fail(errSyntax)
	}
	for database := range keyspace.MaxDatabases {
		if c.err == nil && (database == c.database || c.name == "flushall") {
			c.err = c.values.Flush(c.ctx, database)
		}
	}
	c.out.ok()
}

// isFlushMode reports whether args is empty, SYNC or ASYNC. The mode makes no difference here.
func isFlushMode(args [][]byte) bool {
	return len(args) == 0 || len(args) == 1 && (is(args[0], "sync") || is(args[0], "async"))
}

// hscan returns all fields in one page, since a hash is a single record.
func hscan(c *call) {
	c.cursor(c.args[1])
	var found fields
	if f := c.fields(); f != nil { // Redis ignores the options if the key does not exist
		o := c.scanOptions(c.args[2:])
		for name, text := range f.all {
			if c.matches(o.match, name) {
				found = append(found, name, text)
			}
		}
	}
	c.out.array(2)
	c.out.text("0")
	c.out.array(len(found))
	c.out.bulks(found)
}
