package script

import (
	"encoding/hex"
	"encoding/json"
	"io"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// null represents JSON null, since a Lua table cannot hold nil.
var null = &lua.LUserData{Value: "null", Metatable: lua.LNil}

// openJSON returns the cjson library.
func openJSON(l *lua.LState) *lua.LTable {
	library := l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"encode": func(l *lua.LState) int { return push(l, lua.LString(encode(l, l.CheckAny(1), 0))) },
		"decode": func(l *lua.LState) int {
			text := l.CheckString(1)
			Spend(l, 4*elementBytes*len(text)) // tables are larger than their JSON
			d := json.NewDecoder(strings.NewReader(text))
			value := decode(l, d, 0)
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

func encode(l *lua.LState, value lua.LValue, depth int) (text string) {
	switch v := value.(type) {
	case lua.LBool:
		text = v.String()
	case lua.LNumber:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		text = strconv.FormatFloat(float64(v), 'g', 14, 64)
	case lua.LString:
		text = encodeText(string(v))
	case *lua.LTable:
		if depth > maxNesting {
			l.RaiseError("Cannot serialise, excessive depth (%d)", depth)
		}
		text = encodeTable(l, v, depth)
	default:
		if value != lua.LNil && value != null {
			l.RaiseError("Cannot serialise %s: type not supported", value.Type())
		}
		text = "null"
	}
	Spend(l, len(text))
	return text
}

// encodeText encodes a string as lua-cjson does: slashes are escaped, and non-ASCII bytes pass through.
func encodeText(s string) string {
	text := []byte{'"'}
	for _, c := range []byte(s) {
		if i := strings.IndexByte("\"\\/\b\t\n\f\r", c); i >= 0 {
			text = append(text, '\\', `"\/btnfr`[i])
		} else if c < ' ' || c == 0x7f {
			text = hex.AppendEncode(append(text, `\u00`...), []byte{c})
		} else {
			text = append(text, c)
		}
	}
	return string(append(text, '"'))
}

func encodeTable(l *lua.LState, table *lua.LTable, depth int) string {
	var members []string
	keys := 0
	table.ForEach(func(_, _ lua.LValue) { keys++ })
	if keys > 0 && keys == table.Len() {
		for i := range keys {
			members = append(members, encode(l, table.RawGetInt(i+1), depth+1))
		}
		return "[" + strings.Join(members, ",") + "]"
	}
	table.ForEach(func(key, value lua.LValue) {
		if !lua.LVCanConvToString(key) {
			l.RaiseError("Cannot serialise table: table key must be a number or string")
		}
		name := encode(l, lua.LString(key.String()), depth) // charged now, because value may contain the key again
		members = append(members, name+":"+encode(l, value, depth+1))
	})
	return "{" + strings.Join(members, ",") + "}"
}

func nextToken(l *lua.LState, d *json.Decoder) json.Token {
	token, err := d.Token()
	if err != nil {
		l.RaiseError(invalidJSON)
	}
	return token
}

func decode(l *lua.LState, d *json.Decoder, depth int) lua.LValue {
	token := nextToken(l, d)
	switch t := token.(type) {
	case bool:
		return lua.LBool(t)
	case float64:
		return lua.LNumber(t)
	case string:
		return lua.LString(t)
	case nil:
		return null
	}
	if depth > maxNesting {
		l.RaiseError("Found too many nested data structures (%d)", depth)
	}
	table := l.NewTable()
	for d.More() {
		if token == json.Delim('[') {
			table.Append(decode(l, d, depth+1))
		} else {
			table.RawSetString(nextToken(l, d).(string), decode(l, d, depth+1))
		}
	}
	nextToken(l, d) // the closing bracket
	return table
}
