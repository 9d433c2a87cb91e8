package resp

import (
	"context"
	"crypto/sha1"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/resp/script"
)

var scriptCommands = []command{
	{"eval", -3, eval, writes | isolated},
	{"evalsha", -3, evalsha, writes | isolated},
	{"eval_ro", -3, eval, reads},
	{"evalsha_ro", -3, evalsha, reads},
	{"script", -2, scriptCommand, writes | container},
}

const (
	errNoScript errorReply = "NOSCRIPT No matching script. Please use EVAL."
	errReadOnly errorReply = "ERR Write commands are not allowed from read-only scripts."
)

// Scripts are stored in one hash, keyed by hex SHA-1, in a database that clients cannot select. This makes EVALSHA work
// on every node.
const scriptDatabase = -1

var scriptKey = []byte("scripts")

// maxScripts caps the total size of stored scripts, in bytes. The oldest are evicted first.
const maxScripts = 512 << 10

// scripts holds the interpreter pool and the cache of compiled scripts.
type scripts struct {
	pool *script.Pool

	mu       sync.Mutex // guards the fields below
	compiled map[scriptID]*compiledScript
	bytes    int // the size of compiled
}

// scriptID identifies a script within a tenant.
type scriptID struct{ space, hash string }

type compiledScript struct {
	*lua.FunctionProto
	readOnly bool
}

// maxCompiled is the capacity of a node's cache of compiled scripts, in bytes.
const maxCompiled = 16 << 20

func newScripts(buffers *budget.Budget) *scripts {
	return &scripts{pool: script.NewPool(openRedis, buffers.Limit()/4), compiled: map[scriptID]*compiledScript{}}
}

// find returns a cached compiled script, or nil.
func (s *scripts) find(id scriptID) *compiledScript {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.compiled[id]
}

func (s *scripts) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.compiled)
	s.bytes = 0
}

// compile compiles a script and caches the result. It returns nil if the call fails.
func (c *call) compile(hash string, source []byte) *compiledScript {
	if c.err != nil {
		return nil
	}
	s, id := c.server.scripts, scriptID{c.values.Space(), hash}
	if known := s.find(id); known != nil {
		return known
	}
	text, readOnly, err := cutShebang(string(source))
	if err == nil {
		err = c.out.hold(budget.Excess(script.CompileBytes(text)))
	}
	if err != nil {
		c.fail(err)
		return nil
	}
	function, err := script.Compile("user_script", text)
	if err != nil {
		c.failf("ERR Error compiling script (new function): %v", err)
		return nil
	}
	made, size := &compiledScript{function, readOnly}, script.Size(function)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += size
	if s.bytes > maxCompiled {
		clear(s.compiled)
		s.bytes = size
	}
	s.compiled[id] = made
	return made
}

func hashOf(text []byte) string { return fmt.Sprintf("%x", sha1.Sum(text)) }

// storedScript returns the source of a stored script, or nil. It reads outside the unit of work, because a script does
// not depend on the others.
func (c *call) storedScript(hash string) []byte {
	var all *keyspace.Value
	if c.err == nil {
		all, c.err = c.values.Get(c.ctx, scriptDatabase, scriptKey)
	}
	return fieldsOf(all).get([]byte(hash))
}

// storeScript persists a script for EVALSHA.
func (c *call) storeScript(hash string, text []byte) {
	all := newHash(slices.Clone(fieldsOf(c.getIn(scriptDatabase, scriptKey))).with([]byte(hash), text))
	for keyspace.Size(all) > maxScripts && len(all.Members) > 2 {
		all.Members = all.Members[2:]
	}
	c.setIn(scriptDatabase, scriptKey, all)
}

// eval implements EVAL and EVAL_RO.
func eval(c *call) {
	keys, hash := c.keyCount(), hashOf(c.args[0])
	compiled := c.compile(hash, c.args[0])
	if c.has(writes) && c.storedScript(hash) == nil {
		c.storeScript(hash, c.args[0])
	}
	c.runScript(hash, compiled, keys)
}

// evalsha implements EVALSHA and EVALSHA_RO.
func evalsha(c *call) {
	keys, hash := c.keyCount(), string(lower(c.args[0]))
	compiled := c.server.scripts.find(scriptID{c.values.Space(), hash})
	if compiled == nil {
		text := c.storedScript(hash)
		if text == nil {
			c.fail(errNoScript)
		}
		compiled = c.compile(hash, text)
	}
	c.runScript(hash, compiled, keys)
}

// keyCount parses numkeys, which follows the script and precedes the keys and arguments.
func (c *call) keyCount() int64 {
	keys := c.integer(c.args[1])
	if keys > int64(len(c.args)-2) {
		c.failf("ERR Number of keys can't be greater than number of args")
	} else if keys < 0 {
		c.failf("ERR Number of keys can't be negative")
	}
	return keys
}

// runScript runs a script, unless the call has failed, and writes its result as the reply.
func (c *call) runScript(hash string, compiled *compiledScript, keys int64) {
	if c.err != nil {
		return
	}
	c.readOnly = !c.has(writes) || compiled.readOnly
	// The script's commands get an empty RESP2 buffer for their replies, and its SELECT lasts only until it returns.
	out, database := c.out, c.database
	c.out = reply{held: out.held}
	defer c.scripting.Release()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	c.stopScript = cancel
	result, err := c.server.scripts.pool.Run(ctx, c.values.Space(), compiled.FunctionProto, map[string]lua.LValue{
		"KEYS": list(c.args[2 : 2+keys]), "ARGV": list(c.args[2+keys:]),
	}, c, &c.scripting)
	if c.dryRunTimer != nil {
		c.dryRunTimer.Stop()
	}
	out.held, out.wanted = c.out.held, c.out.wanted
	c.out, c.database = out, database
	if c.stopped() {
		return
	}
	if err != nil {
		c.fail(scriptError(err, hash))
	} else {
		scriptResult{c, len(c.out.buf) + maxResult}.write(result, maxDepth)
	}
}

// dryRunTimeout is how long a script may go on in a dry run; see [keyspace.Txn.DryRun].
const dryRunTimeout = 500 * time.Millisecond

// limitDryRun starts that timeout once the script's unit of work has become a dry run.
func (c *call) limitDryRun() {
	if c.dryRunTimer == nil && c.unit.DryRun() {
		c.dryRunTimer = time.AfterFunc(dryRunTimeout, c.stopScript)
	}
}

func list(texts [][]byte) *lua.LTable {
	table := script.NewTable(len(texts))
	for _, t := range texts {
		table.Append(lua.LString(t))
	}
	return table
}

var scriptLine = regexp.MustCompile(`user_script:\d+`)

// scriptError converts an error that a script raised to an error reply. As in Redis, the script's earlier writes are
// then committed. The error of an aborted script is returned unchanged, so that it aborts the unit of work.
func scriptError(err error, hash string) error {
	raised, ok := errors.AsType[*lua.ApiError](err)
	if !ok {
		return err
	}
	text, ok := script.ToString(raised.Object)
	if table, isTable := raised.Object.(*lua.LTable); isTable {
		if text, ok = script.ToString(table.RawGetString("err")); !ok {
			text = "ERR unknown error"
		}
	} else if ok {
		text = "ERR " + text
	} else {
		text = "ERR " + raised.Object.String()
	}
	line := scriptLine.FindString(raised.StackTrace)
	return errorf("%.4096s script: %s, on @%s.", text, hash, line)
}

func isScriptLimit(err error) bool {
	_, is := errors.AsType[script.LimitError](err)
	return is
}

func scriptCommand(c *call) {
	switch what, args := c.subcommand(), c.args[1:]; { // calls from scripts have not been checked yet
	case what == "load" && len(args) == 1:
		hash := hashOf(args[0])
		c.compile(hash, args[0])
		c.out.text(hash)
		c.storeScript(hash, args[0])
	case what == "exists" && len(args) > 0:
		known := keyspace.Open(nil, scriptDatabase, scriptKey, keyspace.HashValue, c.getIn(scriptDatabase, scriptKey))
		c.out.array(len(args))
		for _, hash := range args {
			c.out.truth(known.Field(lower(hash)) != nil)
		}
	case what == "flush" && isFlushMode(args):
		c.out.ok()
		c.server.scripts.clear()
		c.setIn(scriptDatabase, scriptKey, nil)
	case what == "kill" && len(args) == 0:
		c.failf("NOTBUSY No scripts in execution right now.")
	default:
		c.fail(c.errSubcommand())
	}
}

// fromScript runs a command on behalf of a script and returns the reply as a Lua value.
func fromScript(l *lua.LState) lua.LValue {
	c := script.Host(l).(*call)
	args := make([][]byte, l.GetTop())
	for i := range args {
		text, ok := commandArgument(l.Get(i + 1))
		if !ok {
			return luaStatus("err", "ERR Lua redis lib command arguments must be strings or integers")
		}
		script.Reserve(l, len(text))
		args[i] = []byte(text)
	}
	if len(args) == 0 {
		return luaStatus("err", "ERR Please specify at least one argument for this redis lib call")
	}
	r := request{commands[string(lower(args[0]))], args[1:]}
	inner := &call{connection: c.connection, request: r, unit: c.unit, now: c.now, script: true}
	c.out.buf = c.out.buf[:0]
	c.noteUnknown(args[0], r)
	switch {
	case r.command == nil && slices.Contains(omitted, string(args[0])):
		inner.fail(errUnsupported(string(args[0])))
	case r.command == nil:
		inner.failf("ERR Unknown Redis command called from script: '%.128s'", args[0])
	case r.name == "select" && r.fits(r.arity): // applies to the rest of the script
		if database := inner.databaseNumber(args[1]); inner.err == nil {
			c.database = database
			c.out.ok()
		}
	case r.has(standalone), r.runsScript():
		c.unsupported(r.name + " in a script")
		inner.failf("ERR This Redis command is not allowed from script")
	case !r.fits(r.arity):
		inner.failf("ERR Wrong number of args calling Redis command from script")
	case (r.has(writes) || r.publishes()) && c.readOnly:
		inner.fail(errReadOnly)
	default:
		before := c.unit.KeyBytes()
		inner.handle()
		c.limitDryRun()
		script.Retain(l, c.unit.KeyBytes()-before)
		inner.fail(c.out.err)
	}
	if own, ok := errors.AsType[errorReply](inner.err); ok {
		return luaStatus("err", string(own))
	}
	if inner.err != nil { // a store failure aborts the script
		script.Abort(l, inner.err)
	}
	resp, _ := toLua(l, c.out.buf)
	return resp
}
