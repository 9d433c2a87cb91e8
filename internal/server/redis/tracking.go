package redis

import (
	"sync/atomic"
	"time"
)

// tracker implements invalidation for client-side caching. It does not track which keys the client has read: any change
// in the tenant sends a single invalidate-all message.
type tracker struct {
	changed atomic.Bool
	stop    func() // nil while tracking is off
}

func (c *connection) setTracking(args [][]byte) error {
	on := is(args[0], "on")
	switch {
	case !on && !is(args[0], "off"):
		return errSyntax
	case on && !c.out.resp3:
		return errorReply("ERR klatch supports CLIENT TRACKING with RESP3 only. Send HELLO 3 first.")
	}
	for _, option := range args[1:] {
		if is(option, "redirect") {
			return errorReply("ERR klatch does not support CLIENT TRACKING with REDIRECT")
		}
	}
	c.endTracking()
	if on {
		c.tracker.stop = c.values.WatchAll(func() {
			if !c.tracker.changed.Swap(true) {
				_ = c.net.SetReadDeadline(time.Now()) // wake the connection to send the invalidation
			}
		})
	}
	c.change(func(i *clientInfo) { i.tracking = on })
	c.out.ok()
	return nil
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
		c.out.text("invalidate")
		c.out.null()
	}
}
