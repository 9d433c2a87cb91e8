package resp

import "klatch/module/redis/internal/keyspace"

// trackingOptions are those of CLIENT TRACKING.
type trackingOptions struct{ optIn, optOut bool }

// tracking is a connection's state for client-side caching.
type tracking struct {
	trackingOptions
	tracker *keyspace.Tracker // nil while tracking is off
	caching bool              // CLIENT CACHING applies to the next command or transaction
}

// setTracking implements CLIENT TRACKING.
func (c *call) setTracking(mode []byte, args [][]byte) {
	next, t := c.parseTracking(args), &c.tracking
	switch {
	case c.err != nil:
	case is(mode, "off"):
		c.endTracking()
	case !is(mode, "on"):
		c.fail(errSyntax)
	case !c.out.resp3:
		c.failf("ERR CLIENT TRACKING needs RESP3: send HELLO 3 first")
	case next.optIn && next.optOut:
		c.failf("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case next.optIn && t.optOut || next.optOut && t.optIn:
		c.failf("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, " +
			"and then re-enabling it with a different mode.")
	default:
		c.startTracking(next)
	}
	if c.err == nil {
		c.change(func(i *clientInfo) { i.tracking = t.tracker != nil })
		c.out.ok()
	}
}

func (c *call) parseTracking(args [][]byte) (o trackingOptions) {
	for _, arg := range args {
		switch option := string(lower(arg)); option {
		case "optin":
			o.optIn = true
		case "optout":
			o.optOut = true
		case "bcast", "prefix", "redirect", "noloop":
			c.unsupported("client|tracking-" + option)
			c.fail(errUnsupported("client tracking " + option))
			return o
		default:
			c.fail(errSyntax)
		}
	}
	return o
}

func (c *call) startTracking(o trackingOptions) {
	t := &c.tracking
	t.trackingOptions = o
	if t.tracker == nil {
		t.tracker = c.values.NewTracker(c.invalidate)
	}
}

func (c *connection) endTracking() {
	if t := &c.tracking; t.tracker != nil {
		t.tracker.Close()
		t.tracker = nil
		t.trackingOptions = trackingOptions{}
		t.caching = false
	}
}

// setCaching implements CLIENT CACHING.
func (c *call) setCaching(mode []byte) {
	switch t := &c.tracking; {
	case t.tracker == nil:
		c.failf("ERR CLIENT CACHING can be called only when the client is in tracking mode " +
			"with OPTIN or OPTOUT mode enabled")
	case is(mode, "yes") && !t.optIn:
		c.failf("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	case is(mode, "no") && !t.optOut:
		c.failf("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
	case !is(mode, "yes") && !is(mode, "no"):
		c.fail(errSyntax)
	default:
		t.caching = true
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

// tracksReads reports whether the client may cache what its current command reads.
func (t *tracking) tracksReads() bool {
	return t.tracker != nil && (!t.optIn || t.caching) && (!t.optOut || !t.caching)
}

// track is called before a key is read. It returns nil unless the client may cache the key.
func (c *call) track(database int, key []byte) *keyspace.TrackedKey {
	if !c.tracking.tracksReads() || database < 0 || c.command == nil || c.has(writes|standalone) {
		return nil
	}
	k, added := c.tracking.tracker.Track(database, key)
	if added && c.unit != nil && c.unit.HasRead(database, key) { // it may have changed since
		c.invalidate([]string{string(key)})
	}
	return k
}

// invalidate sends an invalidation for the names, or for all keys if names is nil. It may be called from any goroutine.
func (c *connection) invalidate(names []string) {
	bytes := 0
	for _, name := range names {
		bytes += pushOverhead + len(name)
	}
	c.push(bytes, func() { c.writeInvalidation(names) })
}

// writeInvalidation writes an invalidation, unless the client has gone back to RESP2, which has no pushes.
func (c *connection) writeInvalidation(names []string) {
	if !c.out.resp3 {
		return
	}
	c.out.push(2)
	c.out.text("invalidate")
	if names == nil {
		c.out.null()
	} else {
		c.out.texts(names)
	}
}
