package resp

import (
	"cmp"
	"context"
	"time"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
)

// call is one invocation of a command. Commands that may write run in a unit of work.
//
// Errors are sticky, as in bufio.Writer. The first one is kept and replaces the reply. From then on, the methods that
// read keys find nothing and those that write keys do nothing. A handler therefore needs to check err only before
// expensive work, or before a side effect such as changing the connection's state.
type call struct {
	*connection
	request
	unit *keyspace.Txn // nil for a standalone command, and for a read that precedes all writes in its pipeline
	now  time.Time
	err  error

	readOnly bool // running a read-only script
	script   bool // invoked from a script

	stopScript  context.CancelFunc // aborts the script that this call is running
	dryRunTimer *time.Timer        // see limitDryRun
}

// fail records err, unless it is nil or the call has already failed.
func (c *call) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// stopped reports whether the call has failed. It first fails the call if its deadline has passed or its client has
// left. The methods that access keys call it, and so must any other loop whose cost is not linear in the input.
func (c *call) stopped() bool {
	if c.err == nil && c.ctx.Err() != nil {
		c.err = errStopped
	}
	return c.err != nil
}

// failf fails the call with a formatted error reply.
func (c *call) failf(format string, args ...any) { c.fail(errorf(format, args...)) }

// integer parses an integer argument. If it is invalid, the call fails and the result is zero.
func (c *call) integer(text []byte) int64 {
	n, ok := integer(text)
	if !ok {
		c.fail(errNotInteger)
	}
	return n
}

// proceedIf is for conditional writes. It replies with 1 or 0, depending on condition, which it returns.
func (c *call) proceedIf(condition bool) bool {
	c.out.truth(condition)
	return condition
}

// get returns the value of a key in the selected database, or nil.
func (c *call) get(key []byte) *keyspace.Value { return c.getIn(c.database, key) }

func (c *call) getIn(database int, key []byte) (v *keyspace.Value) {
	isRead := c.command != nil && !c.has(writes|standalone)
	switch {
	case c.stopped():
	case c.out.err != nil: // the reply is lost, so further reads are wasted
		c.err = c.out.err
	case isRead && c.tracking.tracksReads():
		v, c.err = c.tracking.tracker.Get(c.ctx, c.unit, database, key)
	case c.unit == nil:
		v, c.err = c.values.Get(c.ctx, database, key)
	default:
		v, c.err = c.unit.Get(database, key)
	}
	if c.err == nil && c.unit != nil {
		c.err = c.holdUnit()
	}
	if c.err != nil {
		return nil
	}
	if isRead {
		c.usage.lookedUp(v)
	}
	return v
}

// holdUnit reserves the memory of the unit of work. It shares the reservation of the reply, since a large reply
// consists of the values read. Its writes count as far as they exceed those and the input, which has a reservation.
func (c *call) holdUnit() error {
	written := budget.Excess(c.unit.Written() - c.reader.held.Bytes() - c.queued.Bytes() - c.scripting.Bytes())
	return c.out.hold(max(c.unit.Retained(), written) + budget.Excess(c.unit.KeyBytes()))
}

// typed is like get, but fails the call and returns nil if the value is not of type t.
func (c *call) typed(key []byte, t keyspace.ValueType) *keyspace.Value {
	v := c.get(key)
	if v != nil && v.Type != t {
		c.fail(errWrongType)
		return nil
	}
	return v
}

// set stores v under a key in the selected database. A nil or already expired v deletes the key.
func (c *call) set(key []byte, v *keyspace.Value) {
	if v != nil && c.expired(v) {
		v = nil
	}
	c.setIn(c.database, key, v)
}

func (c *call) setIn(database int, key []byte, v *keyspace.Value) {
	if !c.stopped() {
		c.err = cmp.Or(c.unit.Set(database, key, v), c.holdUnit())
	}
}

// put is like set, for commands that do not need the old value. See keyspace.Txn.Put.
func (c *call) put(key []byte, v *keyspace.Value) {
	if c.expired(v) {
		c.set(key, nil)
	} else if !c.stopped() {
		c.err = cmp.Or(c.unit.Put(c.database, key, v), c.holdUnit())
	}
}

// expired reports whether v has expired by all of the cluster's clocks.
func (c *call) expired(v *keyspace.Value) bool {
	return !v.Expires.IsZero() && !v.Expires.After(c.now) && !v.Expires.After(c.values.Skew().Earliest(c.now))
}

// update replaces the value of the command's key, preserving its TTL.
func (c *call) update(next *keyspace.Value) {
	if old := c.get(c.args[0]); old != nil {
		next.Expires = old.Expires
	}
	c.set(c.args[0], next)
}
