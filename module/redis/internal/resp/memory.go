package resp

import (
	"errors"
	"time"

	"klatch/internal/budget"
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
