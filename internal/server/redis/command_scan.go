package redis

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"

	"klatch/internal/keyspace"
)

const (
	errCannotList errorReply = "ERR this store cannot list its keys, so SCAN, KEYS, DBSIZE and RANDOMKEY do not work"
	errCursor     errorReply = "ERR invalid cursor"
)

// list returns the selected database's keys after the given cursor position.
func (c *connection) list(ctx context.Context, after uint64) ([]keyspace.Entry, error) {
	all, err := c.values.List(ctx, c.database, after)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, errCannotList
	}
	return all, err
}

// scanOptions are the options of SCAN and HSCAN.
type scanOptions struct {
	count    int64
	match    []byte // nil matches all
	typeName string // empty matches all
}

// parseScanOptions parses the options that follow the cursor. Only SCAN accepts TYPE.
func parseScanOptions(args [][]byte, types bool) (o scanOptions, err error) {
	o.count = 10
	for ; len(args) > 1; args = args[2:] {
		switch {
		case is(args[0], "count"):
			if o.count, err = integer(args[1]); err != nil {
				return o, err
			}
			if o.count < 1 {
				return o, errSyntax
			}
		case is(args[0], "match"):
			o.match = args[1]
		case types && is(args[0], "type"):
			o.typeName = string(lower(args[1]))
		default:
			return o, errSyntax
		}
	}
	if len(args) > 0 {
		return o, errSyntax
	}
	return o, nil
}

func (o *scanOptions) fits(name []byte) bool { return o.match == nil || keyspace.Match(o.match, name) }

func scan(c *connection, ctx context.Context, args [][]byte) error {
	after, err := strconv.ParseUint(string(args[0]), 10, 64)
	if err != nil {
		return errCursor
	}
	o, err := parseScanOptions(args[1:], true)
	if err != nil {
		return err
	}
	rest, err := c.list(ctx, after)
	if err != nil {
		return err
	}
	page, next := rest[:min(o.count, int64(len(rest)))], uint64(0)
	if len(page) < len(rest) {
		next = page[len(page)-1].Position
	}
	var found []string
	for _, e := range page {
		if o.fits([]byte(e.Name)) && (o.typeName == "" || o.typeName == typeNames[e.Type]) {
			found = append(found, e.Name)
		}
	}
	c.out.array(2)
	c.out.text(strconv.FormatUint(next, 10))
	c.out.texts(found)
	return nil
}

func keys(c *connection, ctx context.Context, args [][]byte) error {
	all, err := c.list(ctx, 0)
	if err != nil {
		return err
	}
	var found []string
	for _, e := range all {
		if keyspace.Match(args[0], []byte(e.Name)) {
			found = append(found, e.Name)
		}
	}
	c.out.texts(found)
	return nil
}

func dbsize(c *connection, ctx context.Context, _ [][]byte) error {
	all, err := c.list(ctx, 0)
	c.out.integer(int64(len(all)))
	return err
}

func randomkey(c *connection, ctx context.Context, _ [][]byte) error {
	all, err := c.list(ctx, 0)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		c.out.null()
	} else {
		c.out.text(all[rand.IntN(len(all))].Name)
	}
	return nil
}

// flush returns the handler for FLUSHDB or FLUSHALL.
func flush(databases func(c *connection) (first, last int)) func(*connection, context.Context, [][]byte) error {
	return func(c *connection, ctx context.Context, args [][]byte) error {
		if len(args) > 1 || len(args) == 1 && !is(args[0], "sync") && !is(args[0], "async") {
			return errSyntax
		}
		for first, last := databases(c); first <= last; first++ {
			if err := c.values.Flush(ctx, first); err != nil {
				return err
			}
		}
		c.out.ok()
		return nil
	}
}

// hscan returns all fields in one page, since a hash is a single record.
func hscan(c *call) error {
	if _, err := strconv.ParseUint(string(c.args[1]), 10, 64); err != nil {
		return errCursor
	}
	f, err := c.fields(c.args[0])
	if err != nil {
		return err
	}
	var o scanOptions
	if f != nil { // Redis ignores the options if the key does not exist
		if o, err = parseScanOptions(c.args[2:], false); err != nil {
			return err
		}
	}
	var found fields
	for i := 0; i < len(f); i += 2 {
		if o.fits(f[i]) {
			found = append(found, f[i], f[i+1])
		}
	}
	c.out.array(2)
	c.out.text("0")
	c.out.array(len(found))
	for _, part := range found {
		c.out.bulk(part)
	}
	return nil
}
