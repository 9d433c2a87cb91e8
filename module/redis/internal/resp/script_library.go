package resp

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"klatch/module/redis/internal/resp/script"
)

// scriptConstants are the numbers in the redis library.
var scriptConstants = map[string]lua.LNumber{
	"LOG_DEBUG": 0, "LOG_VERBOSE": 1, "LOG_NOTICE": 2, "LOG_WARNING": 3,
	"REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3,
	"REDIS_VERSION_NUM": redisVersionNumber,
}

// openRedis adds the redis library, which scripts use to call commands.
func openRedis(l *lua.LState) {
	library := l.NewTable()
	for name, function := range map[string]func(*lua.LState) lua.LValue{
		"pcall": fromScript,
		"call": func(l *lua.LState) lua.LValue {
			resp := fromScript(l)
			if table, ok := resp.(*lua.LTable); ok && table.RawGetString("err") != lua.LNil {
				l.Error(table, 1)
			}
			return resp
		},
		"error_reply":        fromString(luaErrorReply),
		"status_reply":       fromString(func(text string) lua.LValue { return luaStatus("ok", text) }),
		"sha1hex":            sha1hex,
		"replicate_commands": func(*lua.LState) lua.LValue { return lua.LTrue },
		"log":                scriptLog,
		"set_repl":           setRepl,
	} {
		library.RawSetString(name, l.NewFunction(func(l *lua.LState) int {
			result := function(l)
			if result == nil {
				return 0
			}
			l.Push(result)
			return 1
		}))
	}
	library.RawSetString("REDIS_VERSION", lua.LString(redisVersion))
	for name, value := range scriptConstants {
		library.RawSetString(name, value)
	}
	l.SetGlobal("redis", library)
}

// raiseUnless raises an error reply in a script if ok is false.
func raiseUnless(l *lua.LState, ok bool, message string) {
	if !ok {
		l.Error(luaStatus("err", "ERR "+message), 1)
	}
}

// fromString returns a library function whose only argument is a string.
func fromString(convert func(string) lua.LValue) func(*lua.LState) lua.LValue {
	return func(l *lua.LState) lua.LValue {
		text, ok := l.Get(1).(lua.LString)
		if !ok || l.GetTop() != 1 {
			return luaStatus("err", "ERR wrong number or type of arguments")
		}
		return convert(string(text))
	}
}

func luaErrorReply(text string) lua.LValue {
	text = strings.TrimPrefix(text, "-")
	if code, _, found := strings.Cut(text, " "); !found || strings.ContainsAny(code, "\r\n") {
		text = "ERR " + text // an error reply starts with an error code
	}
	return luaStatus("err", text)
}

func sha1hex(l *lua.LState) lua.LValue {
	raiseUnless(l, l.GetTop() == 1, "wrong number of arguments")
	text, _ := script.ToString(l.Get(1))
	return lua.LString(hashOf([]byte(text)))
}

// scriptLog only checks its arguments. The message is dropped, since it may contain a tenant's keys.
func scriptLog(l *lua.LState) lua.LValue {
	level, ok := script.ToNumber(l.Get(1))
	raiseUnless(l, l.GetTop() >= 2, "redis.log() requires two arguments or more.")
	raiseUnless(l, ok, "First argument must be a number (log level).")
	raiseUnless(l, level > -1 && level < 4, "Invalid debug level.")
	return nil
}

// setRepl only checks its argument. All nodes share one store, so no write can be kept from the others.
func setRepl(l *lua.LState) lua.LValue {
	flags, _ := script.ToNumber(l.Get(1))
	raiseUnless(l, l.GetTop() == 1, "redis.set_repl() requires two arguments.")
	raiseUnless(l, flags > -1 && flags < 4,
		"Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
	return nil
}

// commandArgument converts an argument of redis.call. Numbers keep their full precision, unlike in tostring.
func commandArgument(value lua.LValue) (string, bool) {
	if n, ok := value.(lua.LNumber); ok {
		return script.FormatNumber(float64(n), 17), true
	}
	return script.ToString(value)
}
