package redis

import (
	"bytes"
	"context"

	"klatch/internal/keyspace"
	"klatch/proto"
)

// transaction holds the commands queued between MULTI and EXEC.
type transaction struct {
	requests []request
	bytes    int  // memory used by requests
	failed   bool // a command was rejected, so EXEC must fail
}

// watched is a key and its version at the time of WATCH. A missing key has version zero.
type watched struct {
	database int
	key      []byte
	version  proto.Version
}

// queue holds a command until EXEC. It copies the arguments, because the read buffer is reused.
func (c *connection) queue(ctx context.Context, r request) {
	if c.multi.bytes += weight(r.args); c.multi.bytes > maxCommand {
		c.refuse(ctx, errorReply("ERR the transaction is too large, send fewer commands"))
		return
	}
	r.args = copyAll(r.args)
	c.multi.requests = append(c.multi.requests, r)
	c.out.status("QUEUED")
}

// weight estimates the memory used by a copy of a command, in bytes.
func weight(args [][]byte) int {
	const overhead = 48
	bytes := overhead
	for _, a := range args {
		bytes += overhead + len(a)
	}
	return bytes
}

func copyAll(args [][]byte) [][]byte {
	kept := make([][]byte, len(args))
	for i, a := range args {
		kept[i] = bytes.Clone(a)
	}
	return kept
}

// unqueued lists the commands that execute immediately inside MULTI.
var unqueued = map[string]bool{"multi": true, "exec": true, "discard": true, "watch": true, "quit": true, "reset": true}

func multi(c *connection, _ context.Context, _ [][]byte) error {
	if c.multi != nil {
		return errorReply("ERR MULTI calls can not be nested")
	}
	c.multi = &transaction{}
	c.out.ok()
	return nil
}

func discard(c *connection, _ context.Context, _ [][]byte) error {
	if c.multi == nil {
		return errorReply("ERR DISCARD without MULTI")
	}
	c.multi, c.watched = nil, nil
	c.out.ok()
	return nil
}

func watch(c *connection, ctx context.Context, args [][]byte) error {
	if c.multi != nil {
		return errorReply("ERR WATCH inside MULTI is not allowed")
	}
	if len(c.watched) == 0 {
		c.watchedBytes = 0
	}
	if c.watchedBytes += weight(args); c.watchedBytes > maxCommand {
		return errorReply("ERR too many keys are watched, send UNWATCH")
	}
	for _, key := range args {
		v, err := c.values.Get(ctx, c.database, key)
		if err != nil {
			return err
		}
		c.watched = append(c.watched, watched{c.database, bytes.Clone(key), version(v)})
	}
	c.out.ok()
	return nil
}

func unwatch(c *connection, _ context.Context, _ [][]byte) error {
	c.watched = nil
	c.out.ok()
	return nil
}

func version(v *keyspace.Value) proto.Version {
	if v == nil {
		return 0
	}
	return v.Version
}

// exec runs the queued commands in one unit of work, which also validates the watched keys.
func exec(c *connection, ctx context.Context, _ [][]byte) error {
	if c.multi == nil {
		return errorReply("ERR EXEC without MULTI")
	}
	queued, watched := c.multi, c.watched
	c.multi, c.watched = nil, nil
	if queued.failed {
		return errAborted
	}
	begin, database, resp3, info := len(c.out.buf), c.database, c.out.resp3, c.info.Load()
	return c.values.Do(ctx, func(u *keyspace.Txn) error {
		c.out.buf, c.database, c.out.resp3 = c.out.buf[:begin], database, resp3
		c.info.Store(info)
		u.Writing(len(watched) > 0) // watched keys must be validated against the store
		for _, w := range watched {
			v, err := u.Get(w.database, w.key)
			if err != nil {
				return err
			}
			if version(v) != w.version || u.Changed(w.database, w.key) {
				c.out.noArray()
				return nil
			}
		}
		c.out.array(len(queued.requests))
		for _, r := range queued.requests {
			if r.connection != nil {
				c.runOnConnection(ctx, r.connection, r.args)
			} else if err := c.call(c.newCall(ctx, u), r); err != nil {
				return err
			}
			if c.out.overflowed() {
				return errReplyTooLarge
			}
		}
		u.Isolate()
		return nil
	})
}
