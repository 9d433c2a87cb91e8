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
	text = strings.Trim(untilZero(text), spaces)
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

// untilZero returns the part of text that a C function sees.
func untilZero(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	return text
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
	case n >= 1 && n < math.Pow10(digits) && n == math.Trunc(n): // the usual case, and much faster
		return strconv.FormatInt(int64(n), 10)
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

// signatures lists, by library, the functions that leave the conversion of their arguments to convertArguments. Each
// letter describes an argument: s is a string, n a number, and a hyphen anything else. The last one repeats. The empty
// name stands for all functions of the library.
var signatures = map[string]map[string]string{
	"math":  {"": "n"},
	"table": {"concat": "-snn-", "remove": "-n-"},
	"string": {
		"byte": "snn-", "find": "ssn-", "format": "s-", "gfind": "ss-", "gmatch": "ss-", "gsub": "ss-n-", "len": "s-",
		"lower": "s-", "match": "ssn-", "rep": "sn-", "reverse": "s-", "sub": "snn-", "upper": "s-",
	},
}

// convertArguments converts the arguments that are not nil, according to a signature.
func convertArguments(l *lua.LState, signature string) {
	for i := 1; i <= l.GetTop(); i++ {
		switch want, got := signature[min(i, len(signature))-1], l.Get(i).Type(); {
		case want == 'n' && got == lua.LTString:
			l.Replace(i, lua.LNumber(checkNumber(l, i)))
		case want == 's' && got == lua.LTNumber:
			l.Replace(i, lua.LString(checkString(l, i)))
		}
	}
}

// toUnsigned converts a number to an integer in two's complement.
func toUnsigned(n float64) uint64 {
	if n < 0 {
		return uint64(int64(n))
	}
	return uint64(n)
}
