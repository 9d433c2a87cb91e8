package resp

import (
	"slices"

	"klatch/module/redis/internal/keyspace"
)

// tracking is a connection's state for client-side caching.
type tracking struct {
	tracker *keyspace.Tracker // nil while tracking is off
	optIn   bool              // only the reads after CLIENT CACHING YES are tracked
	caching bool              // that applies to the next command or transaction
}

// tracksReads reports whether the client may cache what its current command reads.
func (t *tracking) tracksReads() bool { return t.tracker != nil && (!t.optIn || t.caching) }

// mayCache reports whether the client may cache the reply to a data command.
func (t *tracking) mayCache(r request) bool {
	return t.tracksReads() && (!r.has(writes) || r.runsScript())
}

// stop turns tracking off.
func (t *tracking) stop() {
	if t.tracker != nil {
		t.tracker.Close()
	}
	*t = tracking{}
}

// setTracking implements CLIENT TRACKING.
func (c *call) setTracking(mode []byte, options [][]byte) {
	optIn := false
	for ; len(options) > 0 && c.err == nil; options = options[1:] {
		switch option := string(lower(options[0])); option {
		case "optin":
			optIn = true
		case "optout", "bcast", "prefix", "redirect", "noloop":
			c.unsupported("client|tracking-" + option)
			c.fail(errUnsupported("client tracking " + option))
		default:
			c.fail(errSyntax)
		}
	}
	switch {
	case c.err != nil:
	case is(mode, "off"):
		c.tracking.stop()
	case !is(mode, "on"):
		c.fail(errSyntax)
	case !c.out.resp3:
		c.failf("ERR CLIENT TRACKING needs RESP3: send HELLO 3 first")
	default:
		c.tracking.optIn = optIn
		if c.tracking.tracker == nil {
			c.tracking.tracker = c.values.NewTracker(c.invalidate)
		}
	}
	c.out.ok()
}

// setCaching implements CLIENT CACHING.
func (c *call) setCaching(mode []byte) {
	switch {
	case c.tracking.tracker == nil:
		c.failf("ERR CLIENT CACHING can be called only when the client is in tracking mode " +
			"with OPTIN or OPTOUT mode enabled")
	case is(mode, "no"):
		c.failf("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !is(mode, "yes"):
		c.fail(errSyntax)
	case !c.tracking.optIn:
		c.failf("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	default:
		c.tracking.caching = true
		c.out.ok()
	}
}

// endCaching ends the effect of CLIENT CACHING once the named command has run.
func (c *connection) endCaching(name []byte) {
	if c.tracking.caching && c.multi == nil && string(name) != "client" {
		c.run()
		c.tracking.caching = false
	}
}

// writeAndInvalidate is like writeTogether, but also places a tracking client's invalidations. One must precede the
// reply to the client's own write, or the client would go on to read the old value from its cache. Yet it must follow
// any reply with that value. So a command whose reply may be cached gets a unit of work to itself.
func (c *connection) writeAndInvalidate(rest []request) (done int) {
	if c.tracking.tracker == nil {
		return c.writeTogether(rest)
	}
	if c.tracking.mayCache(rest[0]) {
		done = c.writeTogether(rest[:1])
		c.writePushes()
		return done
	}
	if end := slices.IndexFunc(rest, c.tracking.mayCache); end >= 0 {
		rest = rest[:end]
	}
	c.flush()
	c.watchdog.next()
	done = c.writeTogether(rest)
	c.sendPushesFirst()
	return done
}

// invalidate tells the client to drop a key from its cache. The push is queued, so that it cannot overtake the value
// that it invalidates. Any goroutine may call it.
func (c *connection) invalidate(name string) {
	c.pushShared(len(name), nil, func() {
		if c.out.resp3 { // RESP2 has no pushes
			c.out.push(2)
			c.out.text("invalidate")
			c.out.texts([]string{name})
		}
	})
}
