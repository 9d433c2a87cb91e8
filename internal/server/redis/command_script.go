package redis

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"

	"klatch/internal/keyspace"
	"klatch/internal/server/redis/script"
	"klatch/proto"
)

func init() { // init avoids an initialization cycle: scripts can call any command
	for _, c := range []command{
		{name: "eval", arity: -3, run: eval, writes: true, isolated: true},
		{name: "evalsha", arity: -3, run: evalsha, writes: true, isolated: true},
		{name: "eval_ro", arity: -3, run: withoutWrites(eval)},
		{name: "evalsha_ro", arity: -3, run: withoutWrites(evalsha)},
		{name: "script", arity: -2, run: scriptCommand, writes: true, subcommands: map[string]int{
			"load": 3, "exists": -3, "flush": -2, "kill": 2,
		}},
	} {
		commands[c.name] = &c
	}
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

	mu       sync.Mutex // guards compiled
	compiled map[scriptID]*compiledScript
}

// scriptID identifies a script within a tenant.
type scriptID struct{ space, hash string }

type compiledScript struct {
	*lua.FunctionProto
	readOnly bool
}

// maxCompiled is the capacity of a node's cache of compiled scripts.
const maxCompiled = 500

func newScripts() *scripts {
	return &scripts{pool: script.NewPool(redisLibrary), compiled: map[scriptID]*compiledScript{}}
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
}

// compile compiles a script and caches the result.
func (s *scripts) compile(id scriptID, text string) (*compiledScript, error) {
	if known := s.find(id); known != nil {
		return known, nil
	}
	text, readOnly, err := cutShebang(text)
	if err != nil {
		return nil, err
	}
	function, err := script.Compile("user_script", text)
	if err != nil {
		return nil, errorReply(printable("ERR Error compiling script (new function): " + err.Error()))
	}
	made := &compiledScript{function, readOnly}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.compiled) >= maxCompiled {
		clear(s.compiled)
	}
	s.compiled[id] = made
	return made, nil
}

func hashOf(text []byte) string {
	sum := sha1.Sum(text)
	return hex.EncodeToString(sum[:])
}

// storedScripts returns the cluster's stored scripts. It reads outside the unit of work, because a script does not
// depend on the others.
func (c *call) storedScripts() (fields, error) {
	found, err := c.values.Get(c.ctx, scriptDatabase, scriptKey)
	if found == nil || err != nil {
		return nil, err
	}
	return found.Members, nil
}

// storeScript persists a script for EVALSHA.
func (c *call) storeScript(hash string, text []byte) error {
	old, err := c.unit.Get(scriptDatabase, scriptKey)
	if err != nil {
		return err
	}
	var changed fields
	if old != nil {
		changed = slices.Clone(old.Members)
	}
	changed, _ = changed.with([]byte(hash), text)
	for size := 0; ; size = 0 {
		for _, part := range changed {
			size += len(part)
		}
		if size <= maxScripts || len(changed) == 2 {
			return c.unit.Set(scriptDatabase, scriptKey, &keyspace.Value{Type: proto.HashValue, Members: changed})
		}
		changed = changed[2:]
	}
}

func eval(c *call) error {
	if err := c.checkKeys(); err != nil {
		return err
	}
	hash := hashOf(c.args[0])
	compiled, err := c.server.scripts.compile(scriptID{c.values.Space(), hash}, string(c.args[0]))
	if err != nil {
		return err
	}
	if !c.readOnly {
		known, err := c.storedScripts()
		if err != nil {
			return err
		}
		if known.index([]byte(hash)) < 0 {
			if err := c.storeScript(hash, c.args[0]); err != nil {
				return err
			}
		}
	}
	return c.runScript(hash, compiled)
}

// withoutWrites returns the handler for EVAL_RO or EVALSHA_RO.
func withoutWrites(run func(*call) error) func(*call) error {
	return func(c *call) error {
		c.readOnly = true
		return run(c)
	}
}

func evalsha(c *call) error {
	if err := c.checkKeys(); err != nil {
		return err
	}
	hash := string(lower(c.args[0]))
	compiled := c.server.scripts.find(scriptID{c.values.Space(), hash})
	if compiled == nil {
		known, err := c.storedScripts()
		if err != nil {
			return err
		}
		text := known.get([]byte(hash))
		if text == nil {
			return errNoScript
		}
		if compiled, err = c.server.scripts.compile(scriptID{c.values.Space(), hash}, string(text)); err != nil {
			return err
		}
	}
	return c.runScript(hash, compiled)
}

// checkKeys validates numkeys, which follows the script and precedes the keys and arguments.
func (c *call) checkKeys() error {
	keys, err := integer(c.args[1])
	switch {
	case err != nil:
		return err
	case keys > int64(len(c.args)-2):
		return errorReply("ERR Number of keys can't be greater than number of args")
	case keys < 0:
		return errorReply("ERR Number of keys can't be negative")
	default:
		return nil
	}
}

// runScript runs a script and writes its result as the reply.
func (c *call) runScript(hash string, compiled *compiledScript) error {
	keys, _ := integer(c.args[1]) // validated by checkKeys
	c.readOnly = c.readOnly || compiled.readOnly
	result, err := c.server.scripts.pool.Run(c.ctx, c.values.Space(), compiled.FunctionProto, map[string]lua.LValue{
		"KEYS": list(c.args[2 : 2+keys]), "ARGV": list(c.args[2+keys:]),
	}, c)
	if c.failed != nil {
		return c.failed
	}
	if err != nil {
		return scriptError(err, hash)
	}
	return c.out.lua(result, maxDepth, len(c.out.buf)+maxResult)
}

func list(texts [][]byte) *lua.LTable {
	table := &lua.LTable{Metatable: lua.LNil}
	for _, t := range texts {
		table.Append(lua.LString(t))
	}
	return table
}

var scriptLine = regexp.MustCompile(`user_script:\d+`)

// scriptError converts a script failure to an error reply.
func scriptError(err error, hash string) error {
	var raised *lua.ApiError
	if !errors.As(err, &raised) {
		return errorReply("ERR " + err.Error())
	}
	text := "ERR " + raised.Object.String()
	if table, ok := raised.Object.(*lua.LTable); ok {
		text = lua.LVAsString(table.RawGetString("err"))
	}
	line := scriptLine.FindString(raised.StackTrace)
	return errorReply(printable(fmt.Sprintf("%s script: %s, on @%s.", text, hash, line)))
}

func scriptCommand(c *call) error {
	switch what := c.args[0]; {
	case is(what, "load") && len(c.args) == 2:
		hash := hashOf(c.args[1])
		if _, err := c.server.scripts.compile(scriptID{c.values.Space(), hash}, string(c.args[1])); err != nil {
			return err
		}
		c.out.text(hash)
		return c.storeScript(hash, c.args[1])
	case is(what, "exists") && len(c.args) > 1:
		known, err := c.unit.Get(scriptDatabase, scriptKey)
		c.out.array(len(c.args) - 1)
		for _, hash := range c.args[1:] {
			c.out.truth(known != nil && fields(known.Members).index(lower(hash)) >= 0)
		}
		return err
	case is(what, "flush") &&
		(len(c.args) == 1 || len(c.args) == 2 && (is(c.args[1], "sync") || is(c.args[1], "async"))):
		c.out.ok()
		c.server.scripts.clear()
		return c.unit.Set(scriptDatabase, scriptKey, nil)
	case is(what, "kill") && len(c.args) == 1:
		return errorReply("NOTBUSY No scripts in execution right now.")
	default:
		return errSubcommand("SCRIPT", what)
	}
}

// redisLibrary returns the functions that scripts use to call commands.
func redisLibrary(l *lua.LState) script.Libraries {
	nothing := l.NewFunction(func(*lua.LState) int { return 0 })
	single := func(field string, change func(string) string) lua.LValue {
		return l.NewFunction(func(l *lua.LState) int {
			table := l.NewTable()
			table.RawSetString(field, lua.LString(change(l.CheckString(1))))
			l.Push(table)
			return 1
		})
	}
	withCode := func(text string) string { // an error reply starts with an error code
		text = strings.TrimPrefix(text, "-")
		if code, _, found := strings.Cut(text, " "); !found || strings.ContainsAny(code, "\r\n") {
			return "ERR " + text
		}
		return text
	}
	library := map[string]lua.LValue{
		"call": l.NewFunction(func(l *lua.LState) int {
			resp := script.Host(l).(*call).fromScript(l)
			if table, ok := resp.(*lua.LTable); ok && table.RawGetString("err") != lua.LNil {
				l.Error(table, 1)
			}
			l.Push(resp)
			return 1
		}),
		"pcall": l.NewFunction(func(l *lua.LState) int {
			l.Push(script.Host(l).(*call).fromScript(l))
			return 1
		}),
		"sha1hex": l.NewFunction(func(l *lua.LState) int {
			l.Push(lua.LString(hashOf([]byte(l.CheckString(1)))))
			return 1
		}),
		"error_reply": single("err", withCode), "status_reply": single("ok", func(text string) string { return text }),
		"log": nothing, "setresp": nothing,
		"replicate_commands": l.NewFunction(func(l *lua.LState) int { l.Push(lua.LTrue); return 1 }),
		"REDIS_VERSION":      lua.LString(redisVersion),
	}
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		library[name] = lua.LNumber(level)
	}
	return script.Libraries{"redis": library, "cjson": script.JSON(l), "bit": script.Bit(l)}
}

// fromScript runs a command on behalf of a script and returns the reply as a Lua value.
func (c *call) fromScript(l *lua.LState) lua.LValue {
	args := make([][]byte, l.GetTop())
	for i := range args {
		value := l.Get(i + 1)
		if !lua.LVCanConvToString(value) {
			return luaError("ERR Lua redis lib command arguments must be strings or integers")
		}
		args[i] = []byte(lua.LVAsString(value))
		script.Spend(l, len(args[i]))
	}
	if len(args) == 0 {
		return luaError("ERR Please specify at least one argument for this redis lib call")
	}
	called := commands[string(lower(args[0]))]
	switch {
	case string(args[0]) == "select" && len(args) == 2: // applies to the rest of the script
		database, err := databaseNumber(args[1])
		if err != nil {
			return luaError(replyOf(err))
		}
		c.database = database
		return luaStatus("ok", "OK")
	case called == nil && connectionCommands[string(args[0])] != nil,
		called != nil && strings.HasPrefix(called.name, "eval"):
		return luaError("ERR This Redis command is not allowed from script")
	case called == nil:
		text := fmt.Sprintf("ERR Unknown Redis command called from script: '%.128s'", args[0])
		return luaError(errorReply(printable(text)))
	case !fits(called.arity, len(args)):
		return luaError("ERR Wrong number of args calling Redis command from script")
	case called.writes && c.readOnly:
		return luaError(errReadOnly)
	}
	inner := *c
	inner.out, inner.args, inner.script = &reply{}, args[1:], true
	if err := called.run(&inner); err != nil {
		var own errorReply
		if !errors.As(err, &own) { // a store failure aborts the script
			c.failed = err
			l.RaiseError("%s", err.Error())
		}
		return luaError(own)
	}
	script.Spend(l, len(inner.out.buf))
	resp, _ := toLua(inner.out.buf)
	return resp
}

func luaError(err errorReply) lua.LValue { return luaStatus("err", string(err)) }

// luaStatus returns a table with a single field, "ok" or "err".
func luaStatus(field, text string) lua.LValue {
	table := &lua.LTable{Metatable: lua.LNil}
	table.RawSetString(field, lua.LString(text))
	return table
}

// toLua converts the first RESP2 reply in its argument to a Lua value and returns the remaining bytes.
func toLua(resp []byte) (value lua.LValue, rest []byte) {
	end := bytes.IndexByte(resp, '\r')
	line, after := string(resp[1:end]), resp[end+2:]
	switch resp[0] {
	case '+', '-':
		return luaStatus(map[byte]string{'+': "ok", '-': "err"}[resp[0]], line), after
	}
	n, _ := number([]byte(line))
	switch {
	case resp[0] == ':':
		exact, _ := integer([]byte(line))
		return lua.LNumber(exact), after
	case n < 0:
		return lua.LFalse, after
	case resp[0] == '$':
		return lua.LString(after[:n]), after[n+2:]
	}
	table := &lua.LTable{Metatable: lua.LNil}
	for range n {
		value, after = toLua(after)
		table.Append(value)
	}
	return table, after
}

// Limits on a script's result, needed because a table can contain itself.
const (
	maxDepth  = 1000    // levels of nested tables
	maxResult = 8 << 20 // bytes
)

// lua writes a script's result. It fails if tables are nested more than depth levels or the reply buffer exceeds most
// bytes.
func (r *reply) lua(value lua.LValue, depth, most int) error {
	if depth == 0 || len(r.buf) > most {
		return errorReply("ERR reached lua stack limit")
	}
	switch v := value.(type) {
	case lua.LString:
		r.text(string(v))
	case lua.LNumber:
		r.integer(int64(v))
	case *lua.LTable:
		if err, ok := v.RawGetString("err").(lua.LString); ok {
			r.failure(errorReply(printable(string(err))))
			return nil
		}
		if status, ok := v.RawGetString("ok").(lua.LString); ok {
			r.status(printable(string(status)))
			return nil
		}
		length := 0
		for v.RawGetInt(length+1) != lua.LNil {
			length++
		}
		r.array(length)
		for i := range length {
			if err := r.lua(v.RawGetInt(i+1), depth-1, most); err != nil {
				return err
			}
		}
	default:
		if value == lua.LTrue {
			r.integer(1)
		} else {
			r.null()
		}
	}
	return nil
}
