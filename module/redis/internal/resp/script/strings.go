package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func repeat(l *lua.LState) int {
	text := l.CheckString(1)
	times := min(max(l.CheckInt(2), 0), math.MaxInt/max(len(text), 1)) // avoid overflow in the product
	Reserve(l, len(text)*times)
	return push(l, lua.LString(strings.Repeat(text, times)))
}

// sub implements string.sub. It returns a copy, because a slice would retain the whole string.
func sub(l *lua.LState) int {
	return push(l, lua.LString(strings.Clone(slice(l.CheckString(1), l.CheckInt(2), l.OptInt(3, -1)))))
}

// slice returns the bytes from first to last. Positions count from 1, or from the end if they are negative.
func slice(text string, first, last int) string {
	absolute := func(i int) int {
		if i < 0 {
			return i + len(text) + 1
		}
		return i
	}
	first = max(absolute(first), 1)
	last = min(absolute(last), len(text))
	if first > last {
		return ""
	}
	return text[first-1 : last]
}

// stringByte implements string.byte.
func stringByte(l *lua.LState) int {
	first := l.OptInt(2, 1)
	text := slice(l.CheckString(1), first, l.OptInt(3, first))
	for i := range len(text) {
		l.Push(lua.LNumber(text[i]))
	}
	return len(text)
}

// stringChar implements string.char.
func stringChar(l *lua.LState) int {
	text := make([]byte, l.GetTop())
	for i := range text {
		code := int(checkNumber(l, i+1))
		text[i] = byte(code)
		if int(text[i]) != code {
			l.ArgError(i+1, "invalid value")
		}
	}
	return push(l, lua.LString(text))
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
			text.quote(checkString(l, next), luaEscaper)
		} else {
			text.write(formatted(l, next, flags, verb))
		}
		next++
	}
	return push(l, lua.LString(text.String()))
}

// formatted formats one argument according to flags and verb, as C's printf does.
func formatted(l *lua.LState, argument int, flags string, verb byte) string {
	sizes := strings.TrimLeft(flags, "-+ #0")
	options := flags[:len(flags)-len(sizes)]
	width, precision, precise := strings.Cut(sizes, ".")
	if len(options) > 5 || len(width) > 2 || len(precision) > 2 || strings.Trim(width+precision, "0123456789") != "" {
		l.RaiseError("invalid format (width or precision too long)")
	}
	pad := func(text string) string { // fmt would count runes
		n, _ := strconv.Atoi(width)
		padding := strings.Repeat(" ", max(n-len(text), 0))
		if strings.Contains(options, "-") {
			return text + padding
		}
		return padding + text
	}
	switch verb {
	case 'd', 'i':
		return fmt.Sprintf("%"+flags+"d", int64(checkNumber(l, argument)))
	case 'u', 'o', 'x', 'X':
		flags = strings.NewReplacer("+", "", " ", "").Replace(flags)
		return fmt.Sprintf("%"+flags+strings.Replace(string(verb), "u", "d", 1), toUnsigned(checkNumber(l, argument)))
	case 'c':
		return untilZero(pad(string([]byte{byte(int(checkNumber(l, argument)))})))
	case 'e', 'E', 'f', 'g', 'G':
		n := checkNumber(l, argument)
		if math.IsNaN(n) || math.IsInf(n, 0) {
			return pad(formatInvalid(n, options, verb))
		}
		if !precise {
			flags += ".6"
		}
		return fmt.Sprintf("%"+flags+string(verb), n)
	case 's':
		text := checkString(l, argument)
		if !precise && len(text) >= 100 { // Lua bypasses printf
			return text
		}
		if n, _ := strconv.Atoi(precision); precise {
			text = text[:min(n, len(text))]
		}
		return pad(untilZero(text))
	}
	l.RaiseError("invalid option '%%%c' to 'format'", verb)
	return ""
}

// formatInvalid formats infinity or NaN.
func formatInvalid(n float64, options string, verb byte) string {
	text := FormatNumber(n, 0)
	switch {
	case math.Signbit(n):
	case strings.Contains(options, "+"):
		text = "+" + text
	case strings.Contains(options, " "):
		text = " " + text
	}
	if verb == 'E' || verb == 'G' {
		return strings.ToUpper(text)
	}
	return text
}
