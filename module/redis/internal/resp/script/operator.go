package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// stringMetatable returns the metatable of strings. Its operators take precedence over gopher-lua's own conversion.
func stringMetatable(l *lua.LState, library *lua.LTable) *lua.LTable {
	meta := l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"__add": arithmetic("__add", func(a, b float64) float64 { return a + b }),
		"__sub": arithmetic("__sub", func(a, b float64) float64 { return a - b }),
		"__mul": arithmetic("__mul", func(a, b float64) float64 { return a * b }),
		"__div": arithmetic("__div", func(a, b float64) float64 { return a / b }),
		"__pow": arithmetic("__pow", math.Pow),
		"__unm": func(l *lua.LState) int {
			n, ok := ToNumber(l.Get(1))
			if !ok {
				l.RaiseError("attempt to perform arithmetic on a string value")
			}
			return push(l, lua.LNumber(-n))
		},
	})
	meta.RawSetString("__index", library)
	return meta
}

// modulo implements % by the formula of Lua 5.1, which rounds differently than the fmod that gopher-lua uses. The
// conversion prevents a fused multiply-add.
var modulo = arithmetic("__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) })

// arithmetic returns a binary operator. event names its metamethod.
func arithmetic(event string, apply func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int {
		a, ok := ToNumber(l.Get(1))
		if !ok {
			return metamethod(l, event, "perform arithmetic on", 1)
		}
		b, ok := ToNumber(l.Get(2))
		if !ok {
			return metamethod(l, event, "perform arithmetic on", 2)
		}
		return push(l, lua.LNumber(apply(a, b)))
	}
}

func concat(l *lua.LState) int {
	a, ok := ToString(l.Get(1))
	if !ok {
		return metamethod(l, "__concat", "concatenate", 1)
	}
	b, ok := ToString(l.Get(2))
	if !ok {
		return metamethod(l, "__concat", "concatenate", 2)
	}
	Reserve(l, len(a)+len(b))
	return push(l, lua.LString(a+b))
}

// metamethod lets one of two operands handle an event, or raises an error that blames the unsuitable one.
func metamethod(l *lua.LState, event, action string, unsuitable int) int {
	for operand := 1; operand <= 2; operand++ {
		value := l.Get(operand)
		if handler := l.GetMetaField(value, event); handler != lua.LNil && value.Type() != lua.LTString {
			push(l, handler, l.Get(1), l.Get(2))
			l.Call(2, 1)
			return 1
		}
	}
	l.RaiseError("attempt to %s a %s value", action, l.Get(unsuitable).Type())
	return 0
}

// loopNumber converts the initial value, the limit or the step of a numeric for.
func loopNumber(l *lua.LState) int {
	n, ok := ToNumber(l.Get(1))
	if !ok {
		l.RaiseError("'for' initial value, limit and step must be numbers")
	}
	return push(l, lua.LNumber(n))
}

// identity returns its arguments.
func identity(l *lua.LState) int { return l.GetTop() }
