package resp

import (
	"bytes"
	"slices"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
	"klatch/proto"
)

// transaction holds the commands queued between MULTI and EXEC.
type transaction struct {
	requests []request
	bytes    int  // memory used by requests
	failed   bool // a command was rejected, so EXEC must fail
}

// watched is a key and its state at the time of WATCH.
type watched struct {
	database int
	key      []byte
	exists   bool
	version  proto.Version
}

// changed reports whether the key, whose value in u is v, has been modified. The removal of a tombstone is no change.
func (w watched) changed(u *keyspace.Txn, v *keyspace.Value) bool {
	version := u.Version(w.database, w.key)
	return w.exists != (v != nil) || version != 0 && version != w.version || u.Changed(w.database, w.key)
}

// errLateFlush refuses a flush that would invalidate what its own transaction has read. A flush takes effect at once,
// so the transaction would run again on the empty database.
const errLateFlush errorReply = "ERR in a transaction, a flush must precede all commands on keys, including WATCH"

func (r request) flushes() bool { return r.name == "flushdb" || r.name == "flushall" }

// queue holds a command until EXEC. It copies the arguments, because the read buffer is reused.
func (c *connection) queue(r request) {
	usesKeys := func(r request) bool { return !r.has(standalone) }
	if r.flushes() && (len(c.watched) > 0 || slices.ContainsFunc(c.multi.requests, usesKeys)) {
		c.unsupported(r.name + " in a transaction")
		c.refuse(errLateFlush)
		return
	}
	c.multi.bytes += weight(r.args)
	if c.multi.bytes > maxCommand {
		c.refuse(errorReply("ERR the transaction is too large, send fewer commands"))
		return
	}
	if !c.queued.Grow(c.multi.bytes + c.watchedBytes) {
		c.refuse(budget.ErrExhausted)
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

func multi(c *call) {
	if c.multi != nil {
		c.failf("ERR MULTI calls can not be nested")
		return
	}
	c.multi = &transaction{}
	c.out.ok()
}

func discard(c *call) {
	if c.multi == nil {
		c.failf("ERR DISCARD without MULTI")
		return
	}
	c.multi = nil
	unwatch(c)
}

func watch(c *call) {
	if c.multi != nil {
		c.failf("ERR WATCH inside MULTI is not allowed")
		return
	}
	if len(c.watched) == 0 {
		c.watchedBytes = 0
	}
	c.watchedBytes += weight(c.args)
	if c.watchedBytes > maxCommand {
		c.failf("ERR too many keys are watched, send UNWATCH")
	} else if !c.queued.Grow(c.watchedBytes) {
		c.watchedBytes -= weight(c.args)
		c.fail(budget.ErrExhausted)
	}
	for _, key := range c.args {
		if c.stopped() {
			return
		}
		w := watched{database: c.database, key: bytes.Clone(key)}
		c.err = c.values.Do(c.ctx, func(u *keyspace.Txn) error {
			v, err := u.Get(w.database, key)
			w.exists = v != nil
			w.version = u.Version(w.database, key)
			return err
		})
		if c.err == nil {
			c.watched = append(c.watched, w)
		}
	}
	c.out.ok()
}

func unwatch(c *call) {
	c.watched = nil
	c.out.ok()
}

// exec runs the queued commands in one unit of work, which also validates the watched keys.
func exec(c *call) {
	if c.multi == nil {
		c.failf("ERR EXEC without MULTI")
		return
	}
	queued, watched := c.multi, c.watched
	c.multi, c.watched = nil, nil
	if queued.failed {
		c.fail(errAborted)
		return
	}
	start, rest := len(c.out.buf), queued.requests
	for i, r := range slices.Backward(rest) {
		if r.flushes() { // it must not be repeated with the unit of work
			c.out.array(len(rest))
			for _, r := range rest[:i+1] {
				c.runStandalone(r)
			}
			rest = rest[i+1:]
			break
		}
	}
	begin := len(c.out.buf)
	database := c.database
	resp3 := c.out.resp3
	info := c.info.Load()
	lookups := c.usage.lookups
	c.err = c.values.Do(c.contextFor(rest...), func(u *keyspace.Txn) error {
		c.out.truncate(begin)
		c.database, c.out.resp3 = database, resp3
		c.info.Store(info)
		c.usage.lookups = lookups
		u.Writing(len(watched) > 0) // watched keys must be validated against the store
		validation := call{connection: c.connection, unit: u}
		for _, w := range watched {
			v := validation.getIn(w.database, w.key)
			if validation.err != nil {
				return validation.err
			}
			if w.changed(u, v) {
				c.out.noArray()
				return nil
			}
		}
		if begin == start {
			c.out.array(len(rest))
		}
		for _, r := range rest {
			if r.has(standalone) {
				c.runStandalone(r)
			} else if err := c.newCall(u, r).execute(); err != nil {
				return err
			}
			if err := c.out.reserve(0); err != nil {
				return err
			}
		}
		u.Isolate()
		return nil
	})
}
