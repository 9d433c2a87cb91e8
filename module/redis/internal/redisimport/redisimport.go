// Package redisimport copies keys from a Redis server to a node. It writes as an ordinary Redis client, so the node's
// session and tenant rules apply.
package redisimport

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/gomodule/redigo/redis"

	"klatch/store"
)

const (
	// maxKeys is the batch size in keys. Every store accepts a transaction of this size.
	maxKeys = 50
	// maxBytes is the amount of buffered value data that triggers a write.
	maxBytes = 4 << 20
	// maxParts limits the arguments of one command, since a node closes a connection that sends over a million. It is
	// even, so that pairs stay together.
	maxParts = 4096
	// scanKeys is the COUNT argument of SCAN.
	scanKeys = 1000
)

// Result counts the keys that [Copy] processed, by outcome.
type Result struct {
	Copied   int
	Kept     int            // skipped because they already exist on the node
	TooLarge int            // over the node's size limit
	LeftOut  map[string]int // skipped, by unsupported type
}

// Copy copies all strings, hashes, sets, sorted sets and lists in the selected Redis database, preserving their TTLs.
// Existing keys are overwritten only if replace is set. Copy reports progress by calling read with the number of keys
// read since the previous call.
func Copy(from, to redis.Conn, replace bool, read func(keys int)) (Result, error) {
	c := copier{from: from, to: to, replace: replace, result: Result{LeftOut: map[string]int{}}}
	for cursor := "0"; ; {
		page, err := redis.Values(from.Do("SCAN", cursor, "COUNT", scanKeys))
		var names []string
		if err == nil {
			_, err = redis.Scan(page, &cursor, &names)
		}
		if err != nil {
			return c.result, fmt.Errorf("listing the keys of Redis: %w", err)
		}
		for part := range slices.Chunk(names, maxKeys) {
			if err := c.copy(part); err != nil {
				return c.result, err
			}
			read(len(part))
		}
		if cursor == "0" {
			return c.result, nil
		}
	}
}

type copier struct {
	from, to redis.Conn
	replace  bool
	result   Result
}

// entry is a key with its value.
type entry struct {
	name  string
	kind  string   // a key of types
	parts [][]byte // the arguments of the type's write command
	ttl   int64    // milliseconds; negative means no expiry
}

func (e *entry) size() (bytes int) {
	for _, p := range e.parts {
		bytes += len(p)
	}
	return bytes
}

func (c *copier) copy(names []string) error {
	entries, err := c.request(names)
	if err != nil {
		return fmt.Errorf("reading from Redis: %w", err)
	}
	var group []entry
	bytes := 0
	for _, e := range entries {
		value, err := c.from.Receive()
		switch found := value.(type) {
		case []byte:
			e.parts = [][]byte{found}
		case []any:
			e.parts, err = redis.ByteSlices(found, err)
		}
		if e.kind == "zset" {
			slices.Reverse(e.parts) // ZADD takes each score before its member
		}
		switch {
		case err != nil:
			return fmt.Errorf("reading a %s from Redis: %w", e.kind, err)
		case len(e.parts) == 0: // expired or deleted since the scan
			continue
		case e.size() > store.MaxValueBytes:
			c.result.TooLarge++
			continue
		}
		group = append(group, e)
		bytes += e.size()
		if bytes > maxBytes {
			if err := c.write(group); err != nil {
				return err
			}
			group, bytes = nil, 0
		}
	}
	return c.write(group)
}

// types holds the commands that read and write a whole value of each supported type.
var types = map[string]struct {
	read, write string
	readArgs    []any // after the key
}{
	"string": {read: "GET", write: "SET"},
	"hash":   {read: "HGETALL", write: "HSET"},
	"set":    {read: "SMEMBERS", write: "SADD"},
	"zset":   {read: "ZRANGE", write: "ZADD", readArgs: []any{0, -1, "WITHSCORES"}},
	"list":   {read: "LRANGE", write: "RPUSH", readArgs: []any{0, -1}},
}

// request returns the type and TTL of the keys of supported types among names, and counts the others as skipped. It
// also requests the entries' values, which the caller must receive.
func (c *copier) request(names []string) (entries []entry, err error) {
	for _, name := range names {
		if err := errors.Join(c.from.Send("TYPE", name), c.from.Send("PTTL", name)); err != nil {
			return nil, err
		}
	}
	if err := c.from.Flush(); err != nil {
		return nil, err
	}
	for _, name := range names {
		kind, err := redis.String(c.from.Receive())
		if err != nil {
			return nil, err
		}
		ttl, err := redis.Int64(c.from.Receive())
		if err != nil {
			return nil, err
		}
		if _, supported := types[kind]; supported {
			entries = append(entries, entry{name: name, kind: kind, ttl: ttl})
		} else if kind != "none" { // none: expired or deleted since the scan
			c.result.LeftOut[kind]++
		}
	}
	for _, e := range entries {
		if err := c.from.Send(types[e.kind].read, redis.Args{e.name}.Add(types[e.kind].readArgs...)...); err != nil {
			return nil, err
		}
	}
	return entries, c.from.Flush()
}

// tooLarge matches the node's errors for a value or a transaction that exceeds a limit. A collection of short members
// takes several times their size.
var tooLarge = regexp.MustCompile("maximum allowed size|too large")

// write writes a batch in one transaction. Unless replacing, it uses WATCH so as not to overwrite a concurrently
// created key.
func (c *copier) write(group []entry) error {
	if len(group) == 0 {
		return nil
	}
	for {
		missing := group
		if !c.replace {
			var err error
			if missing, err = c.missing(group); err != nil {
				return fmt.Errorf("reading from klatch: %w", err)
			}
		}
		replies, err := redis.Values(c.send(missing))
		if errors.Is(err, redis.ErrNil) { // a watched key changed
			continue
		}
		c.result.Kept += len(group) - len(missing)
		if err != nil && tooLarge.MatchString(err.Error()) {
			return c.writeEach(missing)
		}
		for _, reply := range replies {
			if refused, ok := reply.(redis.Error); ok && err == nil {
				err = refused
			}
		}
		if err != nil {
			return fmt.Errorf("writing to klatch: %w", err)
		}
		c.result.Copied += len(missing)
		return nil
	}
}

// missing watches all keys in group and returns the entries that do not exist on the node.
func (c *copier) missing(group []entry) (missing []entry, err error) {
	names := redis.Args{}
	for _, e := range group {
		names = append(names, e.name)
	}
	if _, err := c.to.Do("WATCH", names...); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := c.to.Send("EXISTS", name); err != nil {
			return nil, err
		}
	}
	if err := c.to.Flush(); err != nil {
		return nil, err
	}
	for _, e := range group {
		exists, err := redis.Bool(c.to.Receive())
		if err != nil {
			return nil, err
		}
		if !exists {
			missing = append(missing, e)
		}
	}
	return missing, nil
}

// send writes the entries in a transaction and returns the EXEC reply.
func (c *copier) send(entries []entry) (any, error) {
	errs := []error{c.to.Send("MULTI")}
	send := func(command string, args ...any) { errs = append(errs, c.to.Send(command, args...)) }
	for _, e := range entries {
		switch {
		case e.kind != "string":
			send("DEL", e.name)
			for parts := range slices.Chunk(e.parts, maxParts) {
				send(types[e.kind].write, redis.Args{e.name}.AddFlat(parts)...)
			}
			if e.ttl >= 0 {
				send("PEXPIRE", e.name, e.ttl)
			}
		case e.ttl >= 0:
			send("SET", e.name, e.parts[0], "PX", max(e.ttl, 1))
		default:
			send("SET", e.name, e.parts[0])
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return c.to.Do("EXEC")
}

// writeEach retries a batch one entry at a time, after the node rejected it for an oversized value.
func (c *copier) writeEach(entries []entry) error {
	if len(entries) == 1 {
		c.result.TooLarge++
		return nil
	}
	for one := range slices.Chunk(entries, 1) {
		if err := c.write(one); err != nil {
			return err
		}
	}
	return nil
}
