package script

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The limits of cjson, which are its defaults in Redis.
const (
	maxNesting = 1000 // of arrays and objects

	// An array is excessively sparse if its length exceeds both sparseSafe and sparseRatio times its elements.
	sparseRatio = 2
	sparseSafe  = 10
)

// openJSON returns the cjson library.
func openJSON(l *lua.LState) *lua.LTable {
	null := l.NewUserData() // represents JSON null, since a table cannot hold nil; there is no other userdata
	library := l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"encode": func(l *lua.LState) int {
			if l.GetTop() != 1 {
				l.ArgError(1, "expected 1 argument")
			}
			out := &builder{l: l}
			encode(out, l.Get(1), 1)
			return push(l, lua.LString(out.String()))
		},
		"decode": func(l *lua.LState) int { return decode(l, null) },
	})
	library.RawSetString("null", null)
	return library
}

func encode(out *builder, value lua.LValue, depth int) {
	switch v := value.(type) {
	case lua.LBool:
		out.write(v.String())
	case lua.LNumber:
		out.write(encodeNumber(out.l, float64(v)))
	case lua.LString:
		out.quote(string(v), jsonEscaper)
	case *lua.LTable:
		if depth > maxNesting {
			out.l.RaiseError("Cannot serialise, excessive nesting (%d)", depth)
		}
		encodeTable(out, v, depth)
	case *lua.LNilType, *lua.LUserData:
		out.write("null")
	default:
		out.l.RaiseError("Cannot serialise %s: type not supported", value.Type())
	}
}

func encodeNumber(l *lua.LState, n float64) string {
	if math.IsNaN(n) || math.IsInf(n, 0) {
		l.RaiseError("Cannot serialise number: must not be NaN or Inf")
	}
	return FormatNumber(n, luaDigits)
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

// arrayLength returns the length of the array that represents a table, or at most 0 if an object does.
func arrayLength(l *lua.LState, table *lua.LTable) int {
	keys, last := shapeOf(table)
	if last > keys*sparseRatio && last > sparseSafe {
		l.RaiseError("Cannot serialise table: excessively sparse array")
	}
	return last
}

func encodeTable(out *builder, table *lua.LTable, depth int) {
	separator := ""
	if length := arrayLength(out.l, table); length > 0 {
		out.write("[")
		for i := range length {
			out.write(separator)
			encode(out, table.RawGetInt(i+1), depth+1)
			separator = ","
		}
		out.write("]")
		return
	}
	out.write("{")
	for key, value := range Pairs(table) {
		out.write(separator)
		switch k := key.(type) {
		case lua.LString:
			out.quote(string(k), jsonEscaper)
		case lua.LNumber:
			out.quote(encodeNumber(out.l, float64(k)), jsonEscaper)
		default:
			out.l.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}
		out.write(":")
		encode(out, value, depth+1)
		separator = ","
	}
	out.write("}")
}
