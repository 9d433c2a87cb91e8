package resp

import (
	"bytes"
	"fmt"

	lua "github.com/yuin/gopher-lua"

	"klatch/module/redis/internal/resp/script"
)

// A reply type that Lua lacks is represented by a table with one field, such as {ok="OK"} or {map={…}}.

func tagged(field string, value lua.LValue) *lua.LTable {
	table := script.NewTable(0)
	table.RawSetString(field, value)
	return table
}

// luaStatus returns a table with a single field, "ok" or "err".
func luaStatus(field, text string) lua.LValue { return tagged(field, lua.LString(text)) }

// toLua converts the first reply in its argument to a Lua value and returns the remaining bytes.
func toLua(l *lua.LState, resp []byte) (value lua.LValue, rest []byte) {
	value, rest = parseReply(l, resp)
	script.Built(l, value)
	return value, rest
}

func parseReply(l *lua.LState, resp []byte) (value lua.LValue, rest []byte) {
	line, rest, _ := bytes.Cut(resp[1:], []byte("\r\n"))
	switch resp[0] {
	case '+':
		return luaStatus("ok", string(line)), rest
	case '-':
		return luaStatus("err", string(line)), rest
	case '_':
		return lua.LNil, rest
	case ',':
		n, _ := script.ToNumber(lua.LString(line))
		return tagged("double", lua.LNumber(n)), rest
	}
	n, _ := integer(line)
	switch {
	case resp[0] == ':':
		return lua.LNumber(n), rest
	case n < 0:
		return lua.LFalse, rest
	case resp[0] == '$':
		return lua.LString(rest[:n]), rest[n+2:]
	case resp[0] == '=':
		text := tagged("string", lua.LString(rest[len("txt:"):n]))
		text.RawSetString("format", lua.LString(rest[:len("txt")]))
		return tagged("verbatim_string", text), rest[n+2:]
	case resp[0] == '%', resp[0] == '~':
		return toLuaKeys(l, rest, n, resp[0] == '%')
	}
	table := script.NewTable(int(n))
	for i := range int(n) {
		value, rest = toLua(l, rest)
		table.RawSetInt(i+1, value)
	}
	return table, rest
}

// toLuaKeys converts the n entries of a map or a set.
func toLuaKeys(l *lua.LState, resp []byte, n int64, isMap bool) (value lua.LValue, rest []byte) {
	table := script.NewTable(0)
	for range n {
		var key lua.LValue
		key, resp = toLua(l, resp)
		value = lua.LTrue
		if isMap {
			value, resp = toLua(l, resp)
		}
		table.RawSet(key, value)
	}
	script.Built(l, table)
	if isMap {
		return tagged("map", table), resp
	}
	return tagged("set", table), resp
}

// Limits on a script's result, needed because a table can contain itself.
const (
	maxDepth  = 1000    // levels of nested tables
	maxResult = 8 << 20 // bytes
)

// scriptResult writes the result of a script.
type scriptResult struct {
	*call
	most     int  // limit of the reply buffer, in bytes
	booleans bool // the script has selected RESP3, in which false is not null
}

// write fails the call if tables are nested more than depth levels, or if the reply is too large.
func (r scriptResult) write(value lua.LValue, depth int) {
	if depth == 0 || len(r.out.buf) > r.most {
		r.fail(script.LimitError("reached lua stack limit"))
	}
	r.fail(r.out.reserve(0))
	if r.stopped() {
		return
	}
	switch v := value.(type) {
	case lua.LString:
		r.out.text(string(v))
	case lua.LNumber:
		r.out.integer(int64(v))
	case lua.LBool:
		r.boolean(bool(v))
	case *lua.LTable:
		if !r.scalar(v) {
			r.aggregate(v, depth-1)
		}
	default:
		r.out.null()
	}
}

func (r scriptResult) boolean(is bool) {
	switch {
	case r.booleans && r.out.resp3:
		r.out.line('#', fmt.Sprint(is)[:1])
	case r.booleans || is:
		r.out.truth(is)
	default:
		r.out.null()
	}
}

// scalar writes a table that represents a simple reply, and reports whether it is one.
func (r scriptResult) scalar(table *lua.LTable) bool {
	if err, ok := table.RawGetString("err").(lua.LString); ok {
		r.out.failure(errorReply(printable(string(err))))
	} else if status, ok := table.RawGetString("ok").(lua.LString); ok {
		r.out.status(printable(string(status)))
	} else if n, ok := table.RawGetString("double").(lua.LNumber); ok {
		r.out.double(float64(n))
	} else if digits, ok := table.RawGetString("big_number").(lua.LString); ok && r.out.resp3 {
		r.out.line('(', printable(string(digits)))
	} else if ok {
		r.out.text(printable(string(digits)))
	} else {
		verbatim, ok := table.RawGetString("verbatim_string").(*lua.LTable)
		return ok && r.verbatim(verbatim)
	}
	return true
}

func (r scriptResult) verbatim(table *lua.LTable) bool {
	format, hasFormat := table.RawGetString("format").(lua.LString)
	text, hasText := table.RawGetString("string").(lua.LString)
	switch {
	case !hasFormat || !hasText:
		return false
	case r.out.resp3:
		r.out.blob('=', string((format[:min(len(format), 3)] + "   ")[:3]+":"+text))
	default:
		r.out.text(string(text))
	}
	return true
}

// aggregate writes a map, a set, or the elements of an array up to the first nil.
func (r scriptResult) aggregate(table *lua.LTable, depth int) {
	entries, isMap := table.RawGetString("map").(*lua.LTable)
	if !isMap {
		entries, _ = table.RawGetString("set").(*lua.LTable)
	}
	length := 0
	if entries == nil {
		for table.RawGetInt(length+1) != lua.LNil {
			length++
		}
		r.out.array(length)
		for i := 1; i <= length && r.err == nil; i++ {
			r.write(table.RawGetInt(i), depth)
		}
		return
	}
	for range script.Pairs(entries) {
		length++
	}
	if isMap {
		r.out.mapping(length)
	} else {
		r.out.set(length)
	}
	for key, value := range script.Pairs(entries) {
		r.write(key, depth)
		if isMap {
			r.write(value, depth)
		}
		if r.err != nil {
			return
		}
	}
}
