package script

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func concat(l *lua.LState) int {
	for i := 1; i <= 2; i++ {
		if !lua.LVCanConvToString(l.Get(i)) {
			l.RaiseError("attempt to concatenate a %s value", l.Get(i).Type())
		}
	}
	a, b := lua.LVAsString(l.Get(1)), lua.LVAsString(l.Get(2))
	Reserve(l, len(a)+len(b))
	return push(l, lua.LString(a+b))
}

func repeat(l *lua.LState) int {
	text := l.CheckString(1)
	times := min(max(l.CheckInt(2), 0), math.MaxInt/max(len(text), 1)) // avoid overflow in the product
	Reserve(l, len(text)*times)
	return push(l, lua.LString(strings.Repeat(text, times)))
}

// sub implements string.sub. It returns a copy, because a slice would retain the whole string.
func sub(l *lua.LState) int {
	text := l.CheckString(1)
	absolute := func(i int) int {
		if i < 0 {
			return i + len(text) + 1
		}
		return i
	}
	first, last := max(absolute(l.CheckInt(2)), 1), min(absolute(l.OptInt(3, -1)), len(text))
	if first > last {
		return push(l, lua.LString(""))
	}
	return push(l, lua.LString(strings.Clone(text[first-1:last])))
}

// mapBytes returns a function that converts each byte of a string.
func mapBytes(convert func(byte) byte) lua.LGFunction {
	return func(l *lua.LState) int {
		text := []byte(l.CheckString(1))
		for i, c := range text {
			text[i] = convert(c)
		}
		return push(l, lua.LString(text))
	}
}

var luaEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)

// format implements string.format. As in Lua, the width and the precision have at most two digits.
func format(l *lua.LState) int {
	form, next := l.CheckString(1), 2
	text := builder{l: l}
	for {
		plain, rest, found := strings.Cut(form, "%")
		text.write(plain)
		if !found {
			break
		}
		end := strings.IndexFunc(rest, func(c rune) bool { return !strings.ContainsRune("-+ #0123456789.", c) })
		if end < 0 {
			l.RaiseError("invalid option '%%' to 'format'")
		}
		flags, verb := rest[:end], rest[end]
		form = rest[end+1:]
		if verb == '%' {
			text.write("%")
			continue
		}
		if verb == 'q' {
			text.quote(l.CheckString(next), luaEscaper)
		} else {
			text.write(formatted(l, next, flags, verb))
		}
		next++
	}
	return push(l, lua.LString(text.String()))
}

// formatted formats one argument according to flags and verb.
func formatted(l *lua.LState, argument int, flags string, verb byte) string {
	width, precision, _ := strings.Cut(strings.TrimLeft(flags, "-+ #0"), ".")
	if len(width) > 2 || len(precision) > 2 {
		l.RaiseError("invalid format (width or precision too long)")
	}
	switch verb {
	case 'd', 'i':
		return fmt.Sprintf("%"+flags+"d", int64(l.CheckNumber(argument)))
	case 'u', 'o', 'x', 'X':
		return fmt.Sprintf("%"+flags+strings.Replace(string(verb), "u", "d", 1), uint64(int64(l.CheckNumber(argument))))
	case 'c':
		return string([]byte{byte(l.CheckInt(argument))})
	case 'e', 'E', 'f', 'g', 'G':
		if !strings.Contains(flags, ".") {
			flags += ".6"
		}
		return fmt.Sprintf("%"+flags+string(verb), float64(l.CheckNumber(argument)))
	case 's':
		return fmt.Sprintf("%"+flags+"s", l.ToStringMeta(l.CheckAny(argument)).String())
	}
	l.RaiseError("invalid option '%%%c' to 'format'", verb)
	return ""
}
