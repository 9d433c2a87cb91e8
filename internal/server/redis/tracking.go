package redis

import "sync/atomic"

// tracker implements invalidation for client-side caching. It does not track which keys the client has read: any change
// in the tenant sends a single invalidate-all message.
type tracker struct {
	changed atomic.Bool
	stop    func() // nil while tracking is off
}

func (c *call) setTracking(mode []byte, options [][]byte) {
	on := is(mode, "on")
	switch {
	case !on && !is(mode, "off"):
		c.fail(errSyntax)
	case on && !c.out.resp3:
		c.failf("ERR klatch supports CLIENT TRACKING with RESP3 only. Send HELLO 3 first.")
	}
	for _, option := range options {
		if is(option, "redirect") {
			c.failf("ERR klatch does not support CLIENT TRACKING with REDIRECT")
		}
	}
	if c.err != nil {
		return
	}
	c.endTracking()
	if on {
		c.tracker.stop = c.values.WatchAll(c.keysChanged)
	}
	c.change(func(i *clientInfo) { i.tracking = on })
	c.out.ok()
}

// keysChanged wakes the connection to send an invalidation. It is called from other goroutines.
func (c *connection) keysChanged() {
	if !c.tracker.changed.Swap(true) {
		c.wake()
	}
}

func (c *connection) endTracking() {
	if c.tracker.stop != nil {
		c.tracker.stop()
		c.tracker.stop = nil
	}
}

// invalidate writes the pending invalidation message, if any.
func (c *connection) invalidate() {
	if c.tracker.changed.Swap(false) && c.tracker.stop != nil {
		c.out.length('>', 2)
		c.out.buf = append(c.out.buf, "$10\r\ninvalidate\r\n"...) // unlike text, this cannot be refused
		c.out.null()
	}
}
