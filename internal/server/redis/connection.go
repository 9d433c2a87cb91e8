package redis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/keyspace"
	"klatch/store"
)

const (
	// commandTimeout is the timeout for one pipeline; see limitTime.
	commandTimeout = 10 * time.Second
	// writeTimeout bounds how long a client may take to read its replies.
	writeTimeout = 30 * time.Second
	// maxPipeline is the maximum number of commands per unit of work.
	maxPipeline = 1000
	// keptBytes is the largest buffer that a connection retains for reuse.
	keptBytes = 64 << 10
	// flushBytes is the buffered reply size that triggers a flush in mid-pipeline.
	flushBytes = 1 << 20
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
	closing  bool // the client sent QUIT or stopped reading replies

	pipeline []request
	args     [][]byte // backs the arguments of all commands in pipeline

	multi        *transaction // non-nil after MULTI
	watched      []watched
	watchedBytes int

	ctx     context.Context // see limitTime
	cancel  context.CancelFunc
	limited time.Time
	reading call // reused by read-only commands to avoid allocation

	info    atomic.Pointer[clientInfo]
	began   time.Time
	tracker tracker
	usage   usage
}

// request is a parsed command.
type request struct {
	command    *command
	connection *connectionCommand // set instead of command for a connection command queued by MULTI
	args       [][]byte           // excluding the command name
}

// severalKeys reports whether the command may use more than one key.
func (r request) severalKeys() bool {
	if len(r.args) < 2 {
		return false
	}
	_, several := lastKeys[r.command.name]
	return several || strings.HasPrefix(r.command.name, "eval")
}

func newConnection(s *Server, accepted net.Conn) *connection {
	c := &connection{
		server: s, net: accepted, id: s.lastID.Add(1), values: s.Values, began: time.Now(), cancel: func() {},
	}
	c.info.Store(&clientInfo{space: s.Values.Space()})
	c.reader = reader{source: accepted, known: c.values != nil}
	return c
}

// serve processes commands until the connection closes.
func (c *connection) serve() {
	defer c.net.Close()
	defer c.endTracking()
	defer func() {
		if p := recover(); p != nil { // a panic in one command must not crash the node
			c.server.Logger.Error("panic in a Redis command", zap.Any("panic", p), zap.Stack("stack"))
		}
	}()
	defer func() { c.cancel() }()
	if c.values == nil {
		defer time.AfterFunc(loginTimeout, func() {
			if c.info.Load().space == "" {
				c.net.Close()
			}
		}).Stop()
	}
	for c.allowed() {
		err := c.process(c.limitTime(time.Now()))
		c.invalidate()
		c.flush()
		switch {
		case c.closing, c.server.closed.Load():
			return
		case err == nil:
			continue
		case err != errIncomplete:
			return
		}
		c.trim()
		if err := c.reader.wait(); errors.Is(err, os.ErrDeadlineExceeded) {
			// Other goroutines set closed or changed and then interrupt the read with a deadline.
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

// flush sends the buffered replies.
func (c *connection) flush() {
	if len(c.out.buf) == 0 {
		return
	}
	if _, err := c.net.Write(c.out.buf); err != nil {
		c.closing = true
	}
	c.out.buf = c.out.buf[:0]
}

// limitTime returns the context for the next commands and sets the write deadline for their replies. Per-command timers
// would cost more than a GET, so they are reused for up to commandTimeout.
func (c *connection) limitTime(now time.Time) context.Context {
	if c.ctx == nil || now.Sub(c.limited) > commandTimeout {
		c.cancel()
		c.ctx, c.cancel = context.WithDeadline(context.Background(), now.Add(2*commandTimeout))
		c.limited = now
		_ = c.net.SetWriteDeadline(now.Add(2*commandTimeout + writeTimeout))
	}
	return c.ctx
}

// trim frees large buffers.
func (c *connection) trim() {
	if cap(c.out.buf) > keptBytes {
		c.out.buf = nil
	}
	if len(c.reader.buf) == c.reader.begin && cap(c.reader.buf) > keptBytes {
		c.reader.buf, c.reader.begin = nil, 0
	}
}

// process runs the buffered commands. It returns errIncomplete if it needs more input; any other error is fatal to the
// connection.
func (c *connection) process(ctx context.Context) error {
	defer func() { clear(c.args); c.pipeline, c.args = c.pipeline[:0], c.args[:0] }()
	defer c.usage.flush()
	for count := 0; !c.closing && count < maxPipeline && len(c.out.buf) < flushBytes; count++ {
		begin := len(c.args)
		args, err := c.reader.next(c.args)
		if err != nil {
			c.run(ctx)
			if err != errIncomplete {
				c.out.failure(errorReply("ERR " + err.Error()))
			}
			return err
		}
		c.args = args
		c.countCommand()
		c.take(ctx, slices.Clip(args[begin:]))
	}
	c.run(ctx)
	return nil
}

// take dispatches one command. Data commands are queued in the pipeline until the next call to run.
func (c *connection) take(ctx context.Context, args [][]byte) {
	name := lower(args[0])
	if n := string(name); n == "post" || n == "host:" {
		c.refuseHTTP()
		return
	}
	if command := commands[string(name)]; command != nil && c.values != nil {
		wrong := checkForm(command.name, command.arity, command.subcommands, args)
		switch {
		case wrong != nil:
			c.refuse(ctx, wrong)
		case command.name != "ping" && !c.usage.admit(): // load balancers use PING as a health check
			c.refuse(ctx, errRate)
		case c.multi != nil:
			c.queue(ctx, request{command: command, args: args[1:]})
		default:
			r := request{command: command, args: args[1:]}
			c.server.monitors.publish(c, r)
			c.pipeline = append(c.pipeline, r)
		}
		return
	}
	command := connectionCommands[string(name)]
	switch {
	case c.values == nil && (command == nil || !command.public):
		c.refuse(ctx, errNoAuth)
	case command == nil:
		c.refuse(ctx, errUnknown(args[0], args[1:]))
	case checkForm(command.name, command.arity, command.subcommands, args) != nil:
		c.refuse(ctx, checkForm(command.name, command.arity, command.subcommands, args))
	// Other clients may be waiting on the transaction.
	case c.multi != nil && (command.name == "monitor" || command.name == "auth"):
		c.refuse(ctx, errorReply("ERR Command not allowed inside a transaction"))
	case command.limited && !c.usage.admit():
		c.refuse(ctx, errRate)
	case c.multi != nil && !unqueued[command.name]:
		c.queue(ctx, request{connection: command, args: args[1:]})
	default:
		c.run(ctx)
		c.runOnConnection(ctx, command, args[1:])
	}
}

// refuseHTTP closes a connection that received an HTTP request. This blocks cross-protocol attacks: a web page can make
// a browser send a request, even to a loopback address, with Redis commands in its body.
func (c *connection) refuseHTTP() {
	c.server.Logger.Warn("rejected an HTTP request on the Redis port; possible cross-protocol attack",
		zap.Stringer("from", c.net.RemoteAddr()))
	c.pipeline, c.closing = c.pipeline[:0], true
}

func (c *connection) runOnConnection(ctx context.Context, command *connectionCommand, args [][]byte) {
	begin := len(c.out.buf)
	if err := command.run(c, ctx, args); err != nil {
		c.out.buf = c.out.buf[:begin]
		c.fail(err)
	}
}

// refuse rejects a command with err. Inside MULTI, it also makes EXEC fail.
func (c *connection) refuse(ctx context.Context, err error) {
	c.run(ctx)
	if c.multi != nil {
		c.multi.failed = true
	}
	c.fail(err)
}

// run executes the queued pipeline.
func (c *connection) run(ctx context.Context) {
	if len(c.pipeline) == 0 {
		return
	}
	began, rest := time.Now(), c.pipeline
	defer c.server.slowlog.add(began, c, rest[0])
	c.pipeline = c.pipeline[:0]
	alone, begin := len(rest) == 1 && len(c.reader.buf) == c.reader.begin, len(c.out.buf)
	if refused := c.write(ctx, began, rest); refused != nil && alone {
		c.awaitLock(ctx, rest[0], refused, begin)
	}
}

// write executes commands. Single-key reads bypass the unit of work unless they follow a write. refused is the lock
// that the last command failed to acquire, if any.
func (c *connection) write(ctx context.Context, now time.Time, rest []request) (refused *keyspace.Value) {
	for first := true; len(rest) > 0; first = false {
		if !first && len(c.out.buf) >= flushBytes {
			c.flush()
		}
		if rest[0].command.writes || rest[0].severalKeys() {
			var done int
			done, refused = c.writeTogether(ctx, rest)
			rest, now = rest[done:], time.Now()
			continue
		}
		c.reading = call{ctx: ctx, values: c.values, server: c.server, database: c.database, out: &c.out, now: now}
		if err := c.call(&c.reading, rest[0]); err != nil {
			c.fail(err)
		}
		rest = rest[1:]
	}
	return refused
}

// writeTogether executes as many commands as fit in one unit of work and returns how many it ran.
func (c *connection) writeTogether(ctx context.Context, rest []request) (done int, refused *keyspace.Value) {
	begin := len(c.out.buf)
	err := c.values.Do(ctx, func(u *keyspace.Txn) error {
		c.out.buf = c.out.buf[:begin]
		for done = 0; done < len(rest) && !u.Full() && len(c.out.buf)-begin < flushBytes; done++ {
			made, mark := c.newCall(ctx, u), len(c.out.buf)
			if err := c.call(made, rest[done]); err != nil {
				done++
				return err
			}
			if made.unsaved && done > 0 {
				c.out.buf = c.out.buf[:mark]
				return nil
			}
			refused = made.refused
			if rest[done].command.isolated {
				u.Isolate()
			} else if rest[done].severalKeys() {
				u.MultiKey()
			}
		}
		return nil
	})
	if err == nil {
		return done, refused
	}
	c.out.buf = c.out.buf[:begin]
	tooLarge := isTooLarge(err)
	switch name := rest[0].command.name; {
	// Pipelined commands may belong to unrelated requests, so only the oversized one may fail.
	case tooLarge && done > 1:
		return c.writeTogether(ctx, rest[:done/2])
	case tooLarge && (name == "del" || name == "unlink"):
		c.deleteInParts(ctx, rest[0].args)
	default:
		for range done {
			c.fail(err)
		}
	}
	return done, nil
}

// deleteInParts executes, in chunks, a DEL with too many keys for one transaction. Libraries send these to clear a
// cache.
func (c *connection) deleteInParts(ctx context.Context, keys [][]byte) {
	var all, deleted int64
	for part := range slices.Chunk(keys, store.PortableChanges) {
		err := c.values.Do(ctx, func(u *keyspace.Txn) (err error) {
			u.Writing(true)
			deleted, err = c.newCall(ctx, u).delete(part)
			return err
		})
		if err != nil {
			c.fail(fmt.Errorf("only some of the keys were deleted, send the command again: %v", err))
			return
		}
		all += deleted
	}
	c.out.integer(all)
}

// newCall returns a call that runs in unit.
func (c *connection) newCall(ctx context.Context, unit *keyspace.Txn) *call {
	return &call{
		ctx: ctx, values: c.values, server: c.server, unit: unit, database: c.database, out: &c.out, now: unit.Now,
	}
}

// call runs one command. Redis-level errors are written as replies; others, such as store failures, are returned. A
// returned error may leave the command half-applied, so the caller must not commit the unit of work.
func (c *connection) call(made *call, r request) error {
	begin := len(c.out.buf)
	made.args = r.args
	if made.unit != nil {
		made.unit.Writing(r.command.writes)
	}
	err := r.command.run(made)
	if c.out.overflowed() {
		err = errReplyTooLarge
	}
	if err == nil {
		return nil
	}
	c.out.buf = c.out.buf[:begin]
	if resp, ok := errors.AsType[errorReply](err); ok {
		c.out.failure(resp)
		return nil
	}
	return err
}
