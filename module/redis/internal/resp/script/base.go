package script

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// baseFunctions replace those of gopher-lua's base library.
var baseFunctions = map[string]lua.LGFunction{
	"pcall": pcall, "xpcall": xpcall, "error": raise, "tonumber": tonumber, "tostring": tostring, "unpack": unpack,
	"rawset": rawset, "loadstring": loadstring, "collectgarbage": collectgarbage, "gcinfo": gcinfo, "assert": assert,
}

// protect calls the function at a position of the stack with the values above it, and replaces them all with true and
// its results, or with false and the value that it raised. It reports whether the call succeeded.
func protect(l *lua.LState, function int) bool {
	// After an error, gopher-lua closes all open upvalues, which would detach the closures of the callers from their
	// variables. The callee cannot open or close those, so they can be hidden.
	open := budgetOf(l).state.openUpvalues
	callers := *open
	*open = nil
	err := l.PCall(l.GetTop()-function, lua.MultRet, nil)
	*open = callers
	if raised, ok := errors.AsType[*lua.ApiError](err); ok {
		l.Push(raised.Object)
		budgetOf(l).charge(shallowBytes(raised.Object)) // a message may quote a value
	}
	l.Insert(lua.LBool(err == nil), function)
	return err == nil
}

// pcall returns the message of an error reply in place of its table, as in Redis.
func pcall(l *lua.LState) int {
	l.CheckAny(1)
	if !protect(l, 1) && l.Get(2).Type() == lua.LTTable {
		if message := l.ToTable(2).RawGetString("err"); lua.LVCanConvToString(message) {
			l.Replace(2, message)
		}
	}
	return l.GetTop()
}

// xpcall calls the handler after the stack is unwound. Without the debug library, a script cannot tell.
func xpcall(l *lua.LState) int {
	handler := l.CheckAny(2)
	l.SetTop(2)
	l.Push(l.Get(1))
	if protect(l, 3) {
		return l.GetTop() - 2
	}
	l.Replace(3, handler)
	protect(l, 3)
	return push(l, lua.LFalse, l.Get(4))
}

// raise implements error.
func raise(l *lua.LState) int {
	value, level := l.Get(1), optInt(l, 2, 1)
	if text, ok := ToString(value); ok && level > 0 {
		if where := l.Where(level); where != "" && !strings.HasPrefix(where, "[G]") {
			Reserve(l, len(text))
			text = where + " " + text
		}
		value = lua.LString(text)
	}
	l.Error(value, 0)
	return 0
}

func assert(l *lua.LState) int {
	if lua.LVAsBool(l.CheckAny(1)) {
		return l.GetTop()
	}
	message := "assertion failed!"
	if l.Get(2) != lua.LNil {
		message = checkString(l, 2)
	}
	l.SetTop(0)
	l.Push(lua.LString(message))
	return raise(l)
}

func tonumber(l *lua.LState) int {
	n, ok := ToNumber(l.CheckAny(1))
	if base := optInt(l, 2, 10); base != 10 {
		if base < 2 || base > 36 {
			l.ArgError(2, "base out of range")
		}
		n, ok = parseUnsigned(checkString(l, 1), base)
	}
	if !ok {
		return push(l, lua.LNil)
	}
	return push(l, lua.LNumber(n))
}

// parseUnsigned converts like C's strtoul: negative numbers wrap around, and large ones saturate.
func parseUnsigned(text string, base int) (float64, bool) {
	digits, sign := cutSign(strings.Trim(untilZero(text), spaces))
	if base == 16 && hasHexPrefix(digits) {
		digits = digits[2:]
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if err == nil && sign < 0 {
		n = -n
	}
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

func tostring(l *lua.LState) int {
	if text, ok := ToString(l.CheckAny(1)); ok {
		return push(l, lua.LString(text))
	}
	return push(l, l.ToStringMeta(l.Get(1)))
}

func unpack(l *lua.LState) int {
	table := l.CheckTable(1)
	first, last := int(int32(optInt(l, 2, 1))), int(int32(optInt(l, 3, table.Len())))
	if last-first >= maxValues {
		l.RaiseError("too many results to unpack")
	}
	for i := first; i <= last; i++ {
		l.Push(table.RawGet(lua.LNumber(i)))
	}
	return max(last-first+1, 0)
}

func rawset(l *lua.LState) int {
	table := l.CheckTable(1)
	prepareWrite(l, table, l.CheckAny(2))
	l.RawSet(table, l.Get(2), l.CheckAny(3))
	return push(l, table)
}

// maxLoadedText is the longest argument of loadstring, in bytes. Compiling cannot be interrupted, and its time is
// quadratic in the number of constants: seconds at maxText.
const maxLoadedText = 32 << 10

// loadstring compiles a function. Its code counts against the budget until the script ends.
func loadstring(l *lua.LState) int {
	text := checkString(l, 1)
	if len(text) > maxLoadedText {
		l.RaiseError("the argument of loadstring is longer than %d bytes", maxLoadedText)
	}
	Reserve(l, CompileBytes(text))
	compiled, err := Compile("[string]", text)
	if err != nil {
		return push(l, lua.LNil, lua.LString(err.Error()))
	}
	Retain(l, Size(compiled))
	function := l.NewFunctionFromProto(compiled)
	function.Env = l.Env // and not the writable globals that library functions have
	return push(l, function)
}

// collectgarbage has no effect, because garbage is free.
func collectgarbage(l *lua.LState) int {
	switch l.OptString(1, "collect") {
	case "count":
		return gcinfo(l)
	case "step":
		return push(l, lua.LTrue)
	}
	return push(l, lua.LNumber(0))
}

// gcinfo returns the memory that the script holds, in KiB.
func gcinfo(l *lua.LState) int {
	return push(l, lua.LNumber(math.Ceil(float64(budgetOf(l).state.reachableBytes())/1024)))
}
