package script

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// openJSON returns the cjson library.
func openJSON(l *lua.LState) *lua.LTable {
	null := l.NewUserData() // represents JSON null, since a table cannot hold nil; there is no other userdata
	library := l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"encode": func(l *lua.LState) int {
			out := &builder{l: l}
			encode(out, l.CheckAny(1), 0)
			return push(l, lua.LString(out.String()))
		},
		"decode": func(l *lua.LState) int {
			d := decoder{json.NewDecoder(strings.NewReader(l.CheckString(1))), l, null}
			value := d.value(0)
			if _, err := d.Token(); err != io.EOF {
				l.RaiseError(invalidJSON)
			}
			return push(l, value)
		},
	})
	library.RawSetString("null", null)
	return library
}

const invalidJSON = "Expected value but found invalid token"

// maxNesting is the maximum nesting depth of arrays and objects.
const maxNesting = 1000

func encode(out *builder, value lua.LValue, depth int) {
	switch v := value.(type) {
	case lua.LBool:
		out.write(v.String())
	case lua.LNumber:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			out.l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		out.write(strconv.FormatFloat(float64(v), 'g', 14, 64))
	case lua.LString:
		out.quote(string(v), jsonEscaper)
	case *lua.LTable:
		if depth > maxNesting {
			out.l.RaiseError("Cannot serialise, excessive depth (%d)", depth)
		}
		encodeTable(out, v, depth)
	case *lua.LNilType, *lua.LUserData:
		out.write("null")
	default:
		out.l.RaiseError("Cannot serialise %s: type not supported", value.Type())
	}
}

// jsonEscaper escapes as lua-cjson does: slashes are escaped, and non-ASCII bytes pass through.
var jsonEscaper = func() *strings.Replacer {
	pairs := []string{
		`"`, `\"`, `\`, `\\`, "/", `\/`, "\b", `\b`, "\t", `\t`, "\n", `\n`, "\f", `\f`, "\r", `\r`, "\x7f", `\u007f`,
	}
	for c := range ' ' { // the earlier pairs take precedence
		pairs = append(pairs, string(c), fmt.Sprintf(`\u%04x`, c))
	}
	return strings.NewReplacer(pairs...)
}()

func encodeTable(out *builder, table *lua.LTable, depth int) {
	keys, separator := 0, ""
	table.ForEach(func(_, _ lua.LValue) { keys++ })
	if keys > 0 && keys == table.Len() {
		out.write("[")
		for i := range keys {
			out.write(separator)
			encode(out, table.RawGetInt(i+1), depth+1)
			separator = ","
		}
		out.write("]")
		return
	}
	out.write("{")
	table.ForEach(func(key, value lua.LValue) {
		if !lua.LVCanConvToString(key) {
			out.l.RaiseError("Cannot serialise table: table key must be a number or string")
		}
		out.write(separator)
		out.quote(key.String(), jsonEscaper)
		out.write(":")
		encode(out, value, depth+1)
		separator = ","
	})
	out.write("}")
}

// decoder converts JSON to Lua values. It reserves their memory, as they are unreachable until it returns.
type decoder struct {
	*json.Decoder
	l    *lua.LState
	null lua.LValue
}

func (d decoder) next() json.Token {
	token, err := d.Token()
	if err != nil {
		d.l.RaiseError(invalidJSON)
	}
	text, _ := token.(string)
	Reserve(d.l, 2*slotBytes+len(text))
	return token
}

func (d decoder) value(depth int) lua.LValue {
	token := d.next()
	switch t := token.(type) {
	case bool:
		return lua.LBool(t)
	case float64:
		return lua.LNumber(t)
	case string:
		return lua.LString(t)
	case nil:
		return d.null
	}
	if depth > maxNesting {
		d.l.RaiseError("Found too many nested data structures (%d)", depth)
	}
	Reserve(d.l, tableBytes)
	table := NewTable(1)
	for first := true; d.More(); first = false {
		if token == json.Delim('[') {
			table.Append(d.value(depth + 1))
			continue
		}
		if first {
			Reserve(d.l, hashBytes)
		}
		Reserve(d.l, keyBytes)
		table.RawSetString(d.next().(string), d.value(depth+1))
	}
	d.next() // the closing bracket
	return table
}
