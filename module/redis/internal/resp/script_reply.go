package resp

import (
	"bytes"

	lua "github.com/yuin/gopher-lua"

	"klatch/module/redis/internal/resp/script"
)

// luaStatus returns the table that represents a status or an error. Its single field is "ok" or "err".
func luaStatus(field, text string) lua.LValue {
	table := script.NewTable(0)
	table.RawSetString(field, lua.LString(text))
	return table
}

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
	}
	n, _ := integer(line)
	switch {
	case resp[0] == ':':
		return lua.LNumber(n), rest
	case n < 0:
		return lua.LFalse, rest
	case resp[0] == '$':
		return lua.LString(rest[:n]), rest[n+2:]
	}
	table := script.NewTable(int(n))
	for i := range int(n) {
		value, rest = toLua(l, rest)
		table.RawSetInt(i+1, value)
	}
	return table, rest
}

// Limits on a script's result, needed because a table can contain itself.
const (
	maxDepth  = 1000    // levels of nested tables
	maxResult = 8 << 20 // bytes
)

// scriptResult writes the result of a script.
type scriptResult struct {
	*call
	most int // limit of the reply buffer, in bytes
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
		if v {
			r.out.integer(1)
		} else {
			r.out.null()
		}
	case *lua.LTable:
		r.table(v, depth-1)
	default:
		r.out.null()
	}
}

// resp3Fields mark the tables that Redis converts to the types of RESP3, with the type that their value must have.
var resp3Fields = map[string]lua.LValueType{
	"double": lua.LTNumber, "big_number": lua.LTString,
	"map": lua.LTTable, "set": lua.LTTable, "verbatim_string": lua.LTTable,
}

// table writes an error, a status, or the elements of an array up to the first nil.
func (r scriptResult) table(table *lua.LTable, depth int) {
	if err, ok := table.RawGetString("err").(lua.LString); ok {
		r.out.failure(errorReply(printable(string(err))))
		return
	}
	if status, ok := table.RawGetString("ok").(lua.LString); ok {
		r.out.status(printable(string(status)))
		return
	}
	for field, valueType := range resp3Fields {
		if table.RawGetString(field).Type() == valueType {
			r.fail(script.LimitError("scripts cannot return the types of RESP3"))
			return
		}
	}
	length := 0
	for table.RawGetInt(length+1) != lua.LNil {
		length++
	}
	r.out.array(length)
	for i := 1; i <= length && r.err == nil; i++ {
		r.write(table.RawGetInt(i), depth)
	}
}
