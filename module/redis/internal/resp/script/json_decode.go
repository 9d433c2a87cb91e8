package script

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// decoder converts JSON to Lua values. It reserves their memory, as they are unreachable until it returns.
//
// encoding/json does not fit: strings must keep invalid UTF-8 and may contain control characters, and numbers are
// whatever C's strtod accepts.
type decoder struct {
	l    *lua.LState
	null lua.LValue
	text string
	at   int // offset of the next byte
}

func decode(l *lua.LState, null lua.LValue) int {
	if l.GetTop() != 1 {
		l.ArgError(1, "expected 1 argument")
	}
	d := decoder{l: l, null: null, text: untilZero(checkString(l, 1))}
	value := d.value(1)
	d.skipSpace()
	if d.at < len(d.text) {
		d.fail("the end")
	}
	return push(l, value)
}

func (d *decoder) fail(expected string) {
	found := "invalid token"
	if d.at >= len(d.text) {
		found = "T_END"
	}
	d.l.RaiseError("Expected %s but found %s at character %d", expected, found, d.at+1)
}

func (d *decoder) skipSpace() { d.at = len(d.text) - len(strings.TrimLeft(d.text[d.at:], " \t\r\n")) }

// accept consumes a token if it is next.
func (d *decoder) accept(token string) bool {
	d.skipSpace()
	found := strings.HasPrefix(d.text[d.at:], token)
	if found {
		d.at += len(token)
	}
	return found
}

func (d *decoder) expect(token, expected string) {
	if !d.accept(token) {
		d.fail(expected)
	}
}

func (d *decoder) value(depth int) lua.LValue {
	Reserve(d.l, 2*slotBytes)
	switch {
	case d.accept(`"`):
		return lua.LString(d.string())
	case d.accept("{"):
		return d.object(depth)
	case d.accept("["):
		return d.array(depth)
	case d.accept("true"):
		return lua.LTrue
	case d.accept("false"):
		return lua.LFalse
	case d.accept("null"):
		return d.null
	}
	return d.number()
}

func (d *decoder) newTable(depth int) *lua.LTable {
	if depth > maxNesting {
		d.l.RaiseError("Found too many nested data structures (%d) at character %d", depth, d.at)
	}
	Reserve(d.l, tableBytes)
	return NewTable(1)
}

func (d *decoder) array(depth int) lua.LValue {
	table := d.newTable(depth)
	for first := true; !d.accept("]"); first = false {
		if !first {
			d.expect(",", "comma or array end")
		}
		table.Append(d.value(depth + 1))
	}
	return table
}

func (d *decoder) object(depth int) lua.LValue {
	table := d.newTable(depth)
	for first := true; !d.accept("}"); first = false {
		if first {
			Reserve(d.l, hashBytes)
		} else {
			d.expect(",", "comma or object end")
		}
		Reserve(d.l, keyBytes)
		d.expect(`"`, "object key string")
		key := d.string()
		d.expect(":", "colon")
		table.RawSetString(key, d.value(depth+1))
	}
	return table
}

func (d *decoder) number() lua.LValue {
	text := d.text[d.at:]
	if end := strings.IndexAny(text, ",]}"+spaces); end >= 0 {
		text = text[:end]
	}
	n, ok := parseNumber(text)
	if !ok || text[0] == '.' {
		d.fail("value")
	}
	d.at += len(text)
	return lua.LNumber(n)
}

// string returns a string whose opening quote has been consumed.
func (d *decoder) string() string {
	out := builder{l: d.l}
	for {
		plain := strings.IndexAny(d.text[d.at:], `"\`)
		if plain < 0 {
			d.l.RaiseError("Expected value but found unexpected end of string at character %d", len(d.text)+1)
		}
		out.write(d.text[d.at : d.at+plain])
		d.at += plain
		if d.text[d.at] == '"' {
			d.at++
			return out.String()
		}
		r := d.escape()
		if utf16.IsSurrogate(r) {
			r = utf16.DecodeRune(r, d.escape())
			if r == utf8.RuneError {
				d.fail("a surrogate pair")
			}
		}
		out.write(string(r))
	}
}

// escape consumes an escape sequence.
func (d *decoder) escape() rune {
	if rest := d.text[d.at:]; len(rest) >= 2 && rest[0] == '\\' {
		if i := strings.IndexByte(`"\/bfnrt`, rest[1]); i >= 0 {
			d.at += 2
			return rune("\"\\/\b\f\n\r\t"[i])
		}
		if len(rest) >= 6 && rest[1] == 'u' {
			if n, err := strconv.ParseUint(rest[2:6], 16, 16); err == nil {
				d.at += 6
				return rune(n)
			}
		}
	}
	d.fail("an escape code")
	return 0
}
