package script

import (
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// jsonSettings are the settings of cjson. Redis shares them between all scripts; here they last until the script ends.
type jsonSettings struct {
	encodeDepth, decodeDepth     int
	digits                       int
	encodeInvalid, decodeInvalid int // how to treat NaN, infinity and other numbers that JSON lacks
	keepBuffer                   int // has no effect

	// An array is excessively sparse if its length exceeds both sparseSafe and sparseRatio times its elements.
	sparseAsObject, sparseRatio, sparseSafe int
}

// The values of a switch, and their names.
const (
	off = iota
	on
	asNull // only for encodeInvalid
)

var switchNames = []lua.LValue{lua.LString("off"), lua.LString("on"), lua.LString("null")}

// maxNesting is the maximum nesting depth of arrays and objects.
const maxNesting = 1000

var defaultJSON = jsonSettings{
	encodeDepth: maxNesting, decodeDepth: maxNesting, digits: luaDigits, decodeInvalid: on, keepBuffer: on,
	sparseRatio: 2, sparseSafe: 10,
}

func settingsOf(l *lua.LState) *jsonSettings { return &budgetOf(l).state.json }

// jsonSetters change the settings for which they get an argument, and return the current values.
var jsonSetters = map[string]lua.LGFunction{
	"encode_max_depth":        func(l *lua.LState) int { return setDepth(l, &settingsOf(l).encodeDepth) },
	"decode_max_depth":        func(l *lua.LState) int { return setDepth(l, &settingsOf(l).decodeDepth) },
	"encode_number_precision": func(l *lua.LState) int { return push(l, setInt(l, 1, &settingsOf(l).digits, 1, 14)) },
	"encode_keep_buffer":      func(l *lua.LState) int { return push(l, setSwitch(l, &settingsOf(l).keepBuffer, on)) },
	"encode_invalid_numbers": func(l *lua.LState) int {
		return push(l, setSwitch(l, &settingsOf(l).encodeInvalid, asNull))
	},
	"decode_invalid_numbers": func(l *lua.LState) int {
		return push(l, setSwitch(l, &settingsOf(l).decodeInvalid, on))
	},
	"encode_sparse_array": func(l *lua.LState) int {
		s := settingsOf(l)
		return push(l, setSwitch(l, &s.sparseAsObject, on),
			setInt(l, 2, &s.sparseRatio, 0, math.MaxInt32), setInt(l, 3, &s.sparseSafe, 0, math.MaxInt32))
	},
}

// setDepth accepts any depth, but does not exceed maxNesting.
func setDepth(l *lua.LState, depth *int) int {
	setInt(l, 1, depth, 1, math.MaxInt32)
	*depth = min(*depth, maxNesting)
	return push(l, lua.LNumber(*depth))
}

func setInt(l *lua.LState, argument int, setting *int, least, most int) lua.LValue {
	n := optInt(l, argument, *setting)
	if n < least || n > most {
		l.ArgError(argument, "value out of range")
	}
	*setting = n
	return lua.LNumber(n)
}

// setSwitch takes a boolean, or the name of a value up to most, from the first argument.
func setSwitch(l *lua.LState, setting *int, most int) lua.LValue {
	switch value := l.Get(1); value {
	case lua.LNil:
	case lua.LFalse:
		*setting = off
	case lua.LTrue:
		*setting = on
	default:
		named := slices.Index(switchNames[:most+1], value)
		if named < 0 {
			l.ArgError(1, "invalid option")
		}
		*setting = named
	}
	if *setting == asNull {
		return switchNames[asNull]
	}
	return lua.LBool(*setting == on)
}
