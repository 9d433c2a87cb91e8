package resp

import (
	"cmp"
	"errors"
	"time"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
)

// This file accounts for a connection's memory. What exceeds connectionBytes is reserved where it passes:
// input in reader.fill, stored values in call.holdUnit, Lua values in package script, output in reply.reserve, and
// pushes in the mailbox.

const (
	// stallTimeout is how long a client that holds reserved memory may take to send its next command.
	stallTimeout = 30 * time.Second
	// keptArguments is the largest argument list that a connection retains for reuse.
	keptArguments = 384
	// connectionBytes is the memory of an idle connection, including its goroutine.
	connectionBytes = 16 << 10
)

func (c *connection) reservations() [5]*budget.Reservation {
	return [...]*budget.Reservation{&c.reader.held, &c.queued, &c.scripting, &c.out.held, &c.subscribed.held}
}

// receive waits for more input. If there is no memory for the next command, receive discards and refuses it.
func (c *connection) receive() error {
	c.trim()
	c.chargeTenant()
	c.watchStall()
	err := c.reader.wait()
	if !errors.Is(err, budget.ErrExhausted) {
		return err
	}
	c.dropArguments()
	if c.reader.skip() != nil {
		return err // the position in the input is lost, even if the read was only interrupted by wake
	}
	c.stopStall()
	c.countCommand()
	c.refuse(err)
	return nil
}

// trim frees the memory that an idle connection does not need.
func (c *connection) trim() {
	if c.reader.trim() || cap(c.arguments) > keptArguments {
		c.dropArguments()
	}
	if c.multi == nil && c.watched == nil {
		c.watchedBytes = 0
		c.queued.Release()
	}
}

// dropArguments frees the argument lists, whose spare capacity may keep an old read buffer alive.
func (c *connection) dropArguments() { c.arguments, c.pipeline, c.reading = nil, nil, call{} }

// chargeTenant charges further reservations to the client's tenant.
func (c *connection) chargeTenant() {
	space := c.values.Space()
	for _, held := range c.reservations() {
		held.Account = space
	}
}

// watchStall disconnects a client that holds reserved memory, unless it completes a command within stallTimeout.
func (c *connection) watchStall() {
	if c.stall == nil && (c.reader.midLarge() || c.queued.Held()) {
		c.stall = time.AfterFunc(stallTimeout, func() { c.net.Close() })
	}
}

func (c *connection) stopStall() {
	if c.stall != nil {
		c.stall.Stop()
		c.stall = nil
	}
}

// releaseMemory ends the reservations of a closed connection.
func (c *connection) releaseMemory() {
	c.stopStall()
	for _, held := range c.reservations() {
		held.Release()
	}
}

// streamValues executes an MGET that failed with cause because its reply does not fit in memory. It holds one large
// value at a time. A reply that has been sent in part cannot become an error, so a late failure closes the connection.
func (c *connection) streamValues(r request, cause error) {
	c.flush()
	made, sent := &call{connection: c, request: r}, false
	c.out.array(len(r.args))
	if c.tracking.tracksReads() {
		c.invalidate(nil) // it follows the reply, which is too large to be worth caching
	}
	err := c.values.Stream(c.ctx, c.database, r.args, func(key []byte, v *keyspace.Value) error {
		made.show(key, v)
		if made.stopped() || c.out.err != nil || !c.out.full() {
			return cmp.Or(made.err, c.out.err)
		}
		sent = true
		c.watchdog.idle()
		return c.out.writeTo(c.net)
	})
	if err == nil {
		return
	}
	c.out.truncate(0)
	switch {
	case sent:
		c.closing = true
		c.watchdog.cancel() // the rest of the pipeline must not run
		c.net.Close()
	case errors.Is(err, keyspace.ErrNotAtomic):
		c.writeError(cause)
	default:
		c.writeError(err)
	}
}
