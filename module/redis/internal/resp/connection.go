package resp

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
)

const (
	// commandTimeout is the timeout for one pipeline; see limitTime.
	commandTimeout = 10 * time.Second
	// writeTimeout bounds how long a client may take to read its replies.
	writeTimeout = 30 * time.Second
	// maxPipeline is the maximum number of commands per unit of work.
	maxPipeline = 1000
	// flushBytes is the buffered reply size that triggers a flush in mid-pipeline. It leaves room for a small reply,
	// which therefore never competes with large ones.
	flushBytes = budget.Small / 2
	// loginTimeout is how long a connection may stay unauthenticated.
	loginTimeout = 30 * time.Second
)

// connection is a client connection, owned by the goroutine that runs serve.
type connection struct {
	server *Server
	net    net.Conn
	id     int64
	reader reader
	out    reply

	values   *keyspace.Manager // nil until the client authenticates
	grant    Grant             // nil if the client has not sent a password
	database int
	purpose  purpose
	closing  bool // the client sent QUIT or stopped reading replies

	pipeline  []request
	arguments [][]byte // backs the arguments of all commands in pipeline

	multi        *transaction // non-nil after MULTI
	watched      []watched
	watchedBytes int
	queued       budget.Reservation // covers multi and watched
	scripting    budget.Reservation // covers the running script
	stall        *time.Timer        // see watchStall; nil if stopped

	ctx      context.Context // see limitTime
	cancel   context.CancelFunc
	limited  time.Time
	watchdog watchdog
	reading  call // reused by read-only commands to avoid allocation

	info  atomic.Pointer[clientInfo]
	began time.Time
	usage usage
	php   phpLock

	subscribed subscriptions
	tracking   tracking
	mailbox    mailbox
}

func newConnection(s *Server, accepted net.Conn) *connection {
	c := &connection{server: s, net: accepted, began: time.Now(), cancel: func() {}}
	c.id = s.lastID.Add(1)
	c.reader.source, c.out.streams = accepted, true
	for _, held := range c.reservations() {
		held.Budget = s.Buffers
		held.SmallBudget = s.smallBuffers
	}
	c.watchdog.start(func() bool { return s.peerClosed(accepted) })
	c.initialize()
	return c
}

// wake interrupts the connection's current or next read. It may be called from any goroutine.
func (c *connection) wake() { _ = c.net.SetReadDeadline(time.Now()) }

// serve processes commands until the connection closes.
func (c *connection) serve() {
	defer c.net.Close()
	defer c.mailbox.discard(true)
	defer c.endPushes()
	defer c.releaseMemory()
	defer func() {
		if p := recover(); p != nil { // a panic in one command must not crash the node
			c.server.Logger.Error("panic in a Redis command", zap.Any("panic", p), zap.Stack("stack"))
		}
	}()
	defer c.watchdog.stop()
	if c.values == nil {
		defer time.AfterFunc(loginTimeout, func() {
			if c.info.Load().space == "" {
				c.net.Close()
			}
		}).Stop()
	} else {
		c.server.unauthenticated.Remove(c.net)
	}
	for c.allowed() {
		c.limitTime(time.Now())
		c.writePushes()
		err := c.process()
		c.watchdog.idle()
		stopping := c.server.closed.Load() // read first, so that the pushes from before Close are sent
		c.writePushes()
		c.flush()
		switch {
		case c.closing, stopping, c.watchdog.ctx.Err() != nil:
			return
		case err == nil:
			continue
		case !errors.Is(err, errIncomplete):
			return
		}
		c.park()
		if err := c.receive(); errors.Is(err, os.ErrDeadlineExceeded) {
			// Other goroutines set closed or queue a push, and then call wake.
			_ = c.net.SetReadDeadline(time.Time{})
		} else if err != nil {
			return
		}
	}
}

// allowed reports whether the client's credentials still grant access to the same keyspace.
func (c *connection) allowed() bool {
	if c.grant == nil {
		return true
	}
	now := c.grant()
	if now == nil || now.Space() != c.values.Space() {
		return false
	}
	c.values = now // pick up changes to the tenant's settings
	return true
}

// flush sends the buffered replies, and releases their memory.
func (c *connection) flush() {
	if len(c.out.buf) == 0 && !c.out.held.Held() {
		return
	}
	c.watchdog.idle() // waiting for a slow reader is not a slow command
	if c.out.sendTo(c.net) != nil {
		c.closing = true
	}
}

// limitTime sets the context for the next commands and the write deadline for their replies. Per-command timers would
// cost more than a GET, so they are reused for up to commandTimeout.
func (c *connection) limitTime(now time.Time) {
	if c.ctx == nil || now.Sub(c.limited) > commandTimeout {
		c.cancel()
		c.ctx, c.cancel = context.WithDeadline(c.watchdog.ctx, now.Add(2*commandTimeout))
		c.limited = now
		_ = c.net.SetWriteDeadline(now.Add(2*commandTimeout + writeTimeout))
	}
}

// process runs the buffered commands. It returns errIncomplete if it needs more input; any other error is fatal to the
// connection.
func (c *connection) process() error {
	defer func() { clear(c.arguments); c.pipeline, c.arguments = c.pipeline[:0], c.arguments[:0] }()
	defer c.usage.flush()
	for count := 0; !c.closing && count < maxPipeline && !c.out.full(); count++ {
		begin := len(c.arguments)
		args, err := c.reader.next(c.arguments)
		if err != nil {
			c.run()
			if !errors.Is(err, errIncomplete) {
				c.out.failure(errorReply("ERR " + err.Error()))
			}
			return err
		}
		c.arguments = args
		c.stopStall()
		c.countCommand()
		c.dispatch(args[begin], slices.Clip(args[begin+1:]))
		c.endCaching(args[begin])
	}
	c.run()
	return nil
}

// dispatch handles one command. Data commands are queued in the pipeline until the next call to run.
func (c *connection) dispatch(name []byte, args [][]byte) {
	if n := string(lower(name)); n == "post" || n == "host:" {
		c.refuseHTTP()
		return
	}
	r := request{commands[string(name)], args}
	switch err := c.admit(name, r); {
	case err != nil:
		c.refuse(err)
	case c.multi != nil && !r.has(immediate):
		c.queue(r)
	case r.has(standalone | lists):
		c.run()
		if c.out.full() {
			c.flush()
		}
		c.watchdog.next()
		c.runStandalone(r)
		if c.tracking.tracker != nil {
			c.writePushes() // the invalidations from EXEC or a flush
		}
	default:
		c.pipeline = append(c.pipeline, r)
	}
}

// admit returns the reason to refuse a request, or nil. r.command is nil if name is unknown.
func (c *connection) admit(name []byte, r request) error {
	if c.values == nil && !r.isPublic() {
		return errNoAuth
	}
	if c.values != nil && (r.command == nil || r.has(container)) {
		c.noteUnknown(name, r)
	}
	if r.command == nil {
		if slices.Contains(omitted, string(name)) {
			return errUnsupported(string(name))
		}
		return errUnknown(name, r.args)
	}
	if err := r.check(); err != nil {
		return err
	}
	if c.multi != nil && r.logsIn() { // other clients may be waiting on the transaction
		return errorReply("ERR Command not allowed inside a transaction")
	}
	if err := c.admitSubscriber(r); err != nil {
		return err
	}
	if r.has(unlimited) {
		return nil
	}
	admit := c.usage.admit
	completesLogout := c.multi != nil && c.usage.admittedLogouts && !c.usage.admitted
	if completesLogout || c.logsOut(r) {
		admit = c.usage.admitLogout
	}
	if !admit() {
		return errRate
	}
	return nil
}

// refuseHTTP closes a connection that received an HTTP request. This blocks cross-protocol attacks: a web page can make
// a browser send a request, even to a loopback address, with Redis commands in its body.
func (c *connection) refuseHTTP() {
	c.server.Logger.Warn("rejected an HTTP request on the Redis port; possible cross-protocol attack",
		zap.Stringer("from", c.net.RemoteAddr()))
	c.pipeline, c.closing = c.pipeline[:0], true
}

// runStandalone runs a command outside any unit of work.
func (c *connection) runStandalone(r request) {
	made, begin := &call{connection: c, request: r}, len(c.out.buf)
	c.php.observe(r)
	if c.watchdog.ctx.Err() != nil {
		made.err = errStopped
	} else {
		r.handler(made)
	}
	made.fail(c.out.err)
	if made.err != nil {
		c.out.truncate(begin)
		c.writeError(made.err)
	}
}

// refuse rejects a command with err. Inside MULTI, it also makes EXEC fail.
func (c *connection) refuse(err error) {
	c.run()
	if c.multi != nil {
		c.multi.failed = true
	}
	c.writeError(err)
}

// run executes the queued pipeline. Single-key reads bypass the unit of work unless they follow a write.
func (c *connection) run() {
	if len(c.pipeline) == 0 {
		return
	}
	now := time.Now()
	rest := c.pipeline
	c.pipeline = c.pipeline[:0]
	singly := 0 // commands to run before the next batch, so that a miss does not repeat the lookups of the other keys
	for first := true; len(rest) > 0; first = false {
		if !first && c.out.full() {
			c.flush()
		}
		c.watchdog.next()
		if rest[0].has(writes) || rest[0].severalKeys() {
			done := c.writeAndInvalidate(rest)
			rest = rest[done:]
			now = time.Now()
			continue
		}
		c.reading = call{connection: c, request: rest[0], now: now}
		if singly == 0 {
			done, tried := c.reading.getCached(rest)
			rest, singly = rest[done:], tried-done
			if done > 0 {
				continue
			}
		}
		singly = max(singly-1, 0)
		if err := c.reading.execute(); c.out.awaitRoom(c.ctx, err) {
			now = time.Now()
			continue
		} else if errors.Is(err, errNeedsUnit) {
			c.writeTogether(rest[:1])
			now = time.Now()
		} else if err != nil {
			c.writeError(err)
		}
		rest = rest[1:]
	}
}

// writeTogether executes as many commands as fit in one unit of work and returns how many it ran.
func (c *connection) writeTogether(rest []request) (done int) {
	begin := len(c.out.buf)
	lookups := c.usage.lookups
	err := c.values.Do(c.contextFor(rest...), func(u *keyspace.Txn) error {
		c.usage.lookups = lookups
		c.out.truncate(begin)
		for done = 0; done < len(rest) && !u.Full() && (done == 0 || !c.out.full()); done++ {
			made := c.newCall(u, rest[done])
			if err := made.execute(); err != nil {
				done++
				return err
			}
			if made.has(isolated) {
				u.Isolate()
			} else if made.severalKeys() {
				u.MultiKey()
			}
		}
		return nil
	})
	if err == nil {
		return done
	}
	c.out.truncate(begin)
	tooLarge := isTooLarge(err) || errors.Is(err, budget.ErrExhausted)
	inDoubt := errors.Is(err, record.ErrClockSkew)
	name := rest[0].name
	deletes := name == "del" || name == "unlink"
	switch {
	// Pipelined commands may belong to unrelated requests, so only the one that is refused may fail.
	case (tooLarge || quota.Refused(err) || onUnavailableShard(err) || inDoubt) && done > 1:
		return c.writeTogether(rest[:done/2])
	// Likewise for an aborted script. The commands before it run again, but it does not: it may have taken seconds.
	case done > 1 && isScriptLimit(err):
		if before := c.writeTogether(rest[:done-1]); before < done-1 {
			return before
		}
		c.writeError(err)
	case c.out.awaitRoom(c.ctx, err):
		return c.writeTogether(rest[:1])
	case tooLarge && deletes:
		c.deleteInParts(rest[0], deletePart)
	case errors.Is(err, store.ErrNoSpace) && deletes && len(rest[0].args) > 1:
		c.deleteInParts(rest[0], 1) // a transaction needs space
	default:
		for range done {
			c.writeError(err)
		}
	}
	return done
}

// onUnavailableShard reports whether a write was not applied because the shard of one of its keys is unavailable.
func onUnavailableShard(err error) bool {
	return errors.Is(err, store.ErrPartial) && errors.Is(err, store.ErrUnavailable) &&
		!errors.Is(err, record.ErrOutcomeUnknown)
}

// deletePart is the number of keys with which deleteInParts begins.
const deletePart = 500

// deleteInParts executes, in chunks of up to size keys, a DEL with too many keys for one transaction, or too much data
// for the memory that is left. Libraries send these to clear a cache. It cannot be undone, so neither the pipeline's
// deadline nor a client that leaves stops it.
func (c *connection) deleteInParts(r request, size int) {
	var all, deleted int
	defer func() {
		c.ctx = nil
		c.limitTime(time.Now())
	}()
	for rest := r.args; len(rest) > 0; {
		c.ctx = context.Background() // Do limits the time of each part
		if c.server.closed.Load() {
			c.ctx = c.watchdog.ctx
		}
		part := rest[:min(size, len(rest))]
		err := c.values.Do(c.contextFor(request{r.command, part}), func(u *keyspace.Txn) error {
			made := c.newCall(u, r)
			deleted = made.delete(part)
			u.EndCommand(false)
			return made.err
		})
		c.out.truncate(len(c.out.buf))
		switch {
		case err == nil:
			all += deleted
			rest = rest[len(part):]
		case len(part) > 1 && !errors.Is(err, record.ErrOutcomeUnknown):
			size = len(part) / 2
		case all == 0:
			c.writeError(err)
			return
		default:
			c.writeError(errorf("ERR interrupted after deleting %d keys, send the command again", all))
			return
		}
	}
	c.out.count(all)
}

// newCall starts a command in unit.
func (c *connection) newCall(unit *keyspace.Txn, r request) *call {
	unit.Writing(r.has(writes))
	return &call{connection: c, request: r, unit: unit, now: unit.Now}
}

// execute runs a data command. Redis-level errors are written as replies; others, such as store failures, are returned.
// A returned error may leave the command half-applied, so the caller must not commit the unit of work.
func (c *call) execute() error {
	begin := len(c.out.buf)
	c.php.observe(c.request)
	c.handle()
	if err := c.out.reserve(0); err != nil {
		c.err = err
	}
	if c.err == nil {
		return nil
	}
	c.out.truncate(begin)
	if resp, ok := errors.AsType[errorReply](c.err); ok {
		c.out.failure(resp)
		return nil
	}
	return c.err
}
