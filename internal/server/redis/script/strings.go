package script

import (
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// elementBytes is the approximate size of a table element.
const elementBytes = 16

// replace substitutes metered versions for the gopher-lua functions that can allocate heavily in one call. Tables in
// protected are read-only, because they are shared with later scripts.
func (s *state) replace(protected map[lua.LValue]bool) {
	// change is called before a function modifies its first argument at key.
	change := func(l *lua.LState, key lua.LValue) {
		table, ok := l.Get(1).(*lua.LTable)
		if !ok {
			return
		}
		if protected[table] {
			l.RaiseError("Attempt to modify a readonly table")
		}
		if n, ok := key.(lua.LNumber); ok && n > lua.LNumber(table.Len()+1) && n < lua.LNumber(lua.MaxArrayIndex) {
			Spend(l, (int(n)-table.Len())*elementBytes) // gopher-lua fills the gap
		}
	}
	checkWritable := func(l *lua.LState) { change(l, lua.LNil) }
	library := func(name string) *lua.LTable { return s.GetGlobal(name).(*lua.LTable) }
	wrap := func(library *lua.LTable, name string, before func(*lua.LState)) {
		old := library.RawGetString(name).(*lua.LFunction)
		library.RawSetString(name, s.NewFunction(func(l *lua.LState) int {
			before(l)
			return old.GFunction(l)
		}))
	}

	all := s.SetFuncs(s.G.Global, map[string]lua.LGFunction{
		concatName: concat,
		assignName: func(l *lua.LState) int {
			change(l, l.Get(2))
			l.SetTable(l.Get(1), l.Get(2), l.Get(3))
			return 0
		},
		keyName: func(l *lua.LState) int {
			if n, ok := l.Get(1).(lua.LNumber); ok && n > 0 && n < lua.LNumber(lua.MaxArrayIndex) {
				Spend(l, int(n)*elementBytes)
			}
			l.SetTop(1)
			return 1
		},
	})
	wrap(all, "tonumber", func(l *lua.LState) {
		if l.GetTop() == 1 {
			toNumbers(l, 1) // gopher-lua's version rejects 1e2
		}
	})
	wrap(all, "rawset", func(l *lua.LState) { change(l, l.Get(2)) })
	wrap(all, "setmetatable", func(l *lua.LState) {
		l.CheckTable(1) // gopher-lua would set the metatable of all strings or numbers, affecting later scripts
		checkWritable(l)
	})

	table := s.SetFuncs(library("table"), map[string]lua.LGFunction{"concat": tableConcat})
	wrap(table, "insert", func(l *lua.LState) {
		if checkWritable(l); l.GetTop() > 2 {
			change(l, l.Get(2))
		}
	})
	wrap(table, "remove", checkWritable)
	wrap(table, "sort", checkWritable)

	text := s.SetFuncs(library("string"), map[string]lua.LGFunction{
		"rep": repeat, "format": format, "find": find, "match": match, "gmatch": gmatch, "gfind": gmatch, "gsub": gsub,
	})
	text.RawSetString("dump", lua.LNil)
	for _, name := range []string{"upper", "lower", "reverse"} {
		wrap(text, name, func(l *lua.LState) { Spend(l, len(l.CheckString(1))) })
	}

	numbers := s.SetFuncs(library("math"), map[string]lua.LGFunction{"random": random, "randomseed": randomSeed})
	for name, library := range map[string]*lua.LTable{"": all, "string": text, "table": table, "math": numbers} {
		for function, arguments := range numeric[name] {
			wrap(library, function, func(l *lua.LState) { toNumbers(l, arguments...) })
		}
	}
}

func concat(l *lua.LState) int {
	for i := 1; i <= 2; i++ {
		if !lua.LVCanConvToString(l.Get(i)) {
			l.RaiseError("attempt to concatenate a %s value", l.Get(i).Type())
		}
	}
	a, b := lua.LVAsString(l.Get(1)), lua.LVAsString(l.Get(2))
	Spend(l, len(a)+len(b))
	return push(l, lua.LString(a+b))
}

func tableConcat(l *lua.LState) int {
	table, separator := l.CheckTable(1), l.OptString(2, "")
	text := builder{l: l}
	for i, last := l.OptInt(3, 1), min(l.OptInt(4, table.Len()), table.Len()); i <= last; i++ {
		value := table.RawGetInt(i)
		if !lua.LVCanConvToString(value) {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", value.Type(), i)
		}
		text.write(value.String())
		if i < last {
			text.write(separator)
		}
	}
	return push(l, lua.LString(text.String()))
}

func repeat(l *lua.LState) int {
	text, times := l.CheckString(1), max(l.CheckInt(2), 0)
	if len(text) > 0 && times > maxBytes {
		times = maxBytes + 1 // avoid overflow in the product
	}
	Spend(l, len(text)*times)
	return push(l, lua.LString(strings.Repeat(text, times)))
}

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
		text.write(formatted(l, next, flags, verb))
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
	case 'q':
		escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)
		return `"` + escaper.Replace(l.CheckString(argument)) + `"`
	case 's':
		value := l.ToStringMeta(l.CheckAny(argument)).String()
		Spend(l, len(value))
		return fmt.Sprintf("%"+flags+"s", value)
	}
	l.RaiseError("invalid option '%%%c' to 'format'", verb)
	return ""
}
