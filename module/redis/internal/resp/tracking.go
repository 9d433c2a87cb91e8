package resp

import (
	"sync/atomic"

	"klatch/module/redis/internal/keyspace"
)

// invalidationChannel carries the invalidations for RESP2 clients.
const invalidationChannel = "__redis__:invalidate"

// trackingOptions are those of CLIENT TRACKING.
type trackingOptions struct {
	optIn, optOut, noLoop bool
	redirect              *connection // receives the invalidations, if not nil
}

// tracking is a connection's state for client-side caching.
type tracking struct {
	trackingOptions
	tracker *keyspace.Tracker // nil while tracking is off
	caching bool              // CLIENT CACHING applies to the next command or transaction

	target atomic.Pointer[connection] // redirect, for other goroutines
	broken atomic.Bool                // the target has disconnected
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
	for ; len(args) > 0 && c.err == nil; args = args[1:] {
		switch option := args[0]; {
		case is(option, "bcast"), is(option, "prefix"): // PREFIX requires BCAST
			c.unsupported("client|tracking-bcast")
			c.fail(errUnsupported("client tracking bcast"))
		case is(option, "optin"):
			o.optIn = true
		case is(option, "optout"):
			o.optOut = true
		case is(option, "noloop"):
			o.noLoop = true
		case is(option, "redirect") && len(args) > 1:
			args = args[1:]
			if o.redirect != nil {
				c.failf("ERR A client can only redirect to a single other client")
			}
			o.redirect = c.server.client(c.values.Space(), c.integer(args[0]))
			if o.redirect == nil {
				c.failf("ERR The client ID you want redirect to does not exist")
			}
		default:
			c.fail(errSyntax)
		}
	}
	return o
}

// client returns a tenant's connection by its ID, or nil.
func (s *Server) client(space string, id int64) *connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.connections {
		if c.id == id && c.info.Load().space == space {
			return c
		}
	}
	return nil
}

func (c *call) startTracking(o trackingOptions) {
	t := &c.tracking
	t.trackingOptions = o
	t.target.Store(o.redirect)
	t.broken.Store(false)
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
		t.target.Store(nil)
		t.broken.Store(false)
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

// redirectID returns the reply to CLIENT GETREDIR.
func (t *tracking) redirectID() int64 {
	switch {
	case t.tracker == nil:
		return -1
	case t.redirect == nil:
		return 0
	}
	return t.redirect.id
}

// trackingInfo implements CLIENT TRACKINGINFO.
func (c *call) trackingInfo() {
	t := &c.tracking
	var flags []string
	add := func(flag string, set bool) {
		if set {
			flags = append(flags, flag)
		}
	}
	add("off", t.tracker == nil)
	add("on", t.tracker != nil)
	add("optin", t.optIn)
	add("caching-yes", t.optIn && t.caching)
	add("optout", t.optOut)
	add("caching-no", t.optOut && t.caching)
	add("noloop", t.noLoop)
	add("broken_redirect", t.broken.Load())
	c.out.mapping(3)
	c.out.text("flags")
	c.out.set(len(flags))
	for _, flag := range flags {
		c.out.text(flag)
	}
	c.out.values("redirect", t.redirectID(), "prefixes", []string{})
}

// author returns the tracker that must not report the connection's own writes, or nil.
func (t *tracking) author() *keyspace.Tracker {
	if t.noLoop {
		return t.tracker
	}
	return nil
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
	to := c.tracking.target.Load()
	space := c.info.Load().space
	bytes := 0
	if to == nil {
		to = c
	}
	for _, name := range names {
		bytes += pushOverhead + len(name)
	}
	if to.push(bytes, func() { to.writeInvalidation(space, names) }) || to == c {
		return
	}
	c.tracking.broken.Store(true)
	id := to.id
	c.push(0, func() {
		if c.out.resp3 {
			c.out.push(2)
			c.out.values("tracking-redir-broken", id)
		}
	})
}

// writeInvalidation writes an invalidation for a tenant's keys, if the connection can receive it.
func (c *connection) writeInvalidation(space string, names []string) {
	switch {
	case space != c.values.Space():
		return
	case c.out.resp3:
		c.out.push(2)
		c.out.text("invalidate")
	case c.subscriberMode():
		c.out.push(3)
		c.out.values("message", invalidationChannel)
	default:
		return
	}
	if names == nil {
		c.out.null()
	} else {
		c.out.texts(names)
	}
}
