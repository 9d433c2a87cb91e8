package script

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"strconv"

	lua "github.com/yuin/gopher-lua"
)

// null represents JSON null, since a Lua table cannot hold nil.
var null = &lua.LUserData{Value: "null", Metatable: lua.LNil}

// JSON returns the cjson library.
func JSON(l *lua.LState) map[string]lua.LValue {
	return map[string]lua.LValue{
		"encode": l.NewFunction(func(l *lua.LState) int {
			var text bytes.Buffer
			encode(l, &text, l.CheckAny(1), 0)
			l.Push(lua.LString(text.String()))
			return 1
		}),
		"decode": l.NewFunction(func(l *lua.LState) int {
			text := l.CheckString(1)
			Spend(l, 4*elementBytes*len(text)) // tables are larger than their JSON
			d := json.NewDecoder(bytes.NewReader([]byte(text)))
			value, err := decode(l, d, 0)
			if _, more := d.Token(); err != nil || more != io.EOF {
				l.RaiseError("Expected value but found invalid token")
			}
			l.Push(value)
			return 1
		}),
		"null": null,
	}
}

// maxNesting is the maximum nesting depth of arrays and objects.
const maxNesting = 1000

func encode(l *lua.LState, text *bytes.Buffer, value lua.LValue, depth int) {
	before := text.Len()
	defer func() { Spend(l, text.Len()-before) }()
	switch v := value.(type) {
	case lua.LBool:
		text.WriteString(strconv.FormatBool(bool(v)))
	case lua.LNumber:
		if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) {
			l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		text.WriteString(strconv.FormatFloat(float64(v), 'g', 14, 64))
	case lua.LString:
		encodeText(text, string(v))
	case *lua.LTable:
		if depth > maxNesting {
			l.RaiseError("Cannot serialise, excessive depth (%d)", depth)
		}
		encodeTable(l, text, v, depth)
	default:
		if value != lua.LNil && value != lua.LValue(null) {
			l.RaiseError("Cannot serialise %s: type not supported", value.Type())
		}
		text.WriteString("null")
	}
}

// encodeText encodes a string as lua-cjson does: slashes are escaped, and non-ASCII bytes pass through.
func encodeText(text *bytes.Buffer, s string) {
	text.WriteByte('"')
	for i := range len(s) {
		switch c := s[i]; c {
		case '"', '\\', '/':
			text.Write([]byte{'\\', c})
		case '\b', '\t', '\n', '\f', '\r':
			text.Write([]byte{'\\', "btn_fr"[c-'\b']})
		default:
			if c < ' ' || c == 0x7f {
				text.WriteString(`\u00` + string("0123456789abcdef"[c>>4]) + string("0123456789abcdef"[c&15]))
			} else {
				text.WriteByte(c)
			}
		}
	}
	text.WriteByte('"')
}

func encodeTable(l *lua.LState, text *bytes.Buffer, table *lua.LTable, depth int) {
	keys := 0
	table.ForEach(func(lua.LValue, lua.LValue) { keys++ })
	if n := table.Len(); n > 0 && n == keys {
		text.WriteByte('[')
		for i := 1; i <= n; i++ {
			if i > 1 {
				text.WriteByte(',')
			}
			encode(l, text, table.RawGetInt(i), depth+1)
		}
		text.WriteByte(']')
		return
	}
	text.WriteByte('{')
	first := true
	table.ForEach(func(key, value lua.LValue) {
		if !lua.LVCanConvToString(key) {
			l.RaiseError("Cannot serialise table: table key must be a number or string")
		}
		if !first {
			text.WriteByte(',')
		}
		first = false
		encodeText(text, lua.LVAsString(key))
		text.WriteByte(':')
		encode(l, text, value, depth+1)
	})
	text.WriteByte('}')
}

func decode(l *lua.LState, d *json.Decoder, depth int) (lua.LValue, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	switch t := token.(type) {
	case bool:
		return lua.LBool(t), nil
	case float64:
		return lua.LNumber(t), nil
	case string:
		return lua.LString(t), nil
	case nil:
		return null, nil
	}
	if depth > maxNesting {
		l.RaiseError("Found too many nested data structures (%d)", depth)
	}
	table := l.NewTable()
	for d.More() {
		if token == json.Delim('[') {
			value, err := decode(l, d, depth+1)
			if err != nil {
				return nil, err
			}
			table.Append(value)
			continue
		}
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		value, err := decode(l, d, depth+1)
		if err != nil {
			return nil, err
		}
		table.RawSetString(key.(string), value)
	}
	_, err = d.Token() // the closing bracket
	return table, err
}
