package script

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// Lua converts between strings and numbers with C's strtod and printf. gopher-lua uses Go's syntax instead, in which
// "010" is 8, so none of its conversions may be reachable from a script.

// spaces are the bytes for which C's isspace is true.
const spaces = " \t\n\v\f\r"

// parseNumber converts a decimal or hexadecimal number, which may be surrounded by spaces.
func parseNumber(text string) (float64, bool) {
	text, _, _ = strings.Cut(text, "\x00")
	text = strings.Trim(text, spaces)
	digits, sign := cutSign(text)
	switch {
	case strings.Contains(digits, "_"):
		return 0, false
	case strings.EqualFold(digits, "nan"):
		return math.Copysign(math.NaN(), sign), true
	case hasHexPrefix(digits) && !strings.ContainsAny(digits, "pP"):
		text += "p0" // Go requires an exponent
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

func cutSign(text string) (digits string, sign float64) {
	if digits, negative := strings.CutPrefix(text, "-"); negative {
		return digits, -1
	}
	return strings.TrimPrefix(text, "+"), 1
}

func hasHexPrefix(text string) bool { return len(text) > 2 && strings.EqualFold(text[:2], "0x") }

// luaDigits is the number of significant digits with which Lua prints a number.
const luaDigits = 14

// FormatNumber formats n with at most so many significant digits, like %g in C.
func FormatNumber(n float64, digits int) string {
	sign := ""
	if math.Signbit(n) {
		sign = "-"
	}
	switch {
	case math.IsNaN(n):
		return sign + "nan"
	case math.IsInf(n, 0):
		return sign + "inf"
	}
	return strconv.FormatFloat(n, 'g', digits, 64)
}

// ToNumber converts a number or a numeric string. It returns false for other values.
func ToNumber(value lua.LValue) (float64, bool) {
	switch v := value.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return parseNumber(string(v))
	}
	return 0, false
}

// ToString converts a string or a number. It returns false for other values.
func ToString(value lua.LValue) (string, bool) {
	switch v := value.(type) {
	case lua.LNumber:
		return FormatNumber(float64(v), luaDigits), true
	case lua.LString:
		return string(v), true
	}
	return "", false
}

// checkNumber converts an argument, or raises an error.
func checkNumber(l *lua.LState, argument int) float64 {
	n, ok := ToNumber(l.Get(argument))
	if !ok {
		l.TypeError(argument, lua.LTNumber)
	}
	return n
}

// checkString converts an argument, or raises an error.
func checkString(l *lua.LState, argument int) string {
	text, ok := ToString(l.Get(argument))
	if !ok {
		l.TypeError(argument, lua.LTString)
	}
	return text
}

// optInt converts an optional argument to an integer.
func optInt(l *lua.LState, argument, otherwise int) int {
	if l.Get(argument) == lua.LNil {
		return otherwise
	}
	return int(checkNumber(l, argument))
}

// toUnsigned converts a number to an integer in two's complement.
func toUnsigned(n float64) uint64 {
	if n < 0 {
		return uint64(int64(n))
	}
	return uint64(n)
}
