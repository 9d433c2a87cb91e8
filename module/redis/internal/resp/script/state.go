package script

import (
	"cmp"
	"math"

	lua "github.com/yuin/gopher-lua"
)

// state is one interpreter.
type state struct {
	*lua.LState
	pool      *Pool
	tenant    string // an interpreter serves a single tenant
	registers *registers
	frames    *frames
	snapshot  *snapshot

	openUpvalues **lua.Upvalue // the head of their list

	execution
}

// execution is the part of an interpreter that belongs to one script.
type execution struct {
	host   any // see Host
	budget budget
	random generator
}

// removed lists the Lua functions that read files, bypass Compile, or would let a script affect the next one.
var removed = []string{
	"dofile", "loadfile", "load", "require", "module",
	"print", "_printregs", "newproxy", "setfenv", "getfenv", "_GOPHER_LUA_VERSION",
}

const (
	// maxValues is the size limit of a script's stack. Redis allows unpack to return 8000 values.
	maxValues = 20_000
	// initialValues is the initial size of the stack, which is cleared after every script.
	initialValues = 512
	// maxCalls limits the depth of calls. The cost of an error's traceback is quadratic in it.
	maxCalls = 1000
)

func (p *Pool) newState(tenant string) *state {
	s := &state{pool: p, tenant: tenant, LState: lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: maxCalls,
		RegistrySize: initialValues, RegistryGrowStep: 2 * initialValues, RegistryMaxSize: maxValues,
	})}
	s.registers, s.frames = stacksOf(s.LState)
	s.openUpvalues = openUpvaluesOf(s.LState)
	for _, library := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		s.Push(s.NewFunction(library))
		s.Call(0, 0)
	}
	for _, name := range removed {
		s.SetGlobal(name, lua.LNil)
	}
	s.SetGlobal("cjson", openJSON(s.LState))
	s.SetGlobal("bit", openBit(s.LState))
	s.SetGlobal("struct", openStruct(s.LState))
	p.open(s.LState)
	s.replaceFunctions()

	// Scripts get an empty table as their globals. Its metatable looks names up in the real one.
	all := s.G.Global
	meta := s.SetFuncs(s.NewTable(), map[string]lua.LGFunction{
		"__index": func(l *lua.LState) int {
			value := all.RawGet(l.Get(2))
			if value == lua.LNil {
				l.RaiseError("Script attempted to access nonexistent global variable '%s'", l.Get(2))
			}
			return push(l, value)
		},
		"__newindex": func(l *lua.LState) int {
			l.RaiseError("Attempt to modify a readonly table: script attempted to create global variable '%s'",
				l.Get(2))
			return 0
		},
	})
	s.Env = &lua.LTable{Metatable: meta}
	s.SetGlobal("_G", s.Env)

	s.snapshot = takeSnapshot(s.LState)
	for function := range s.snapshot.functions {
		function.GFunction = metered(function.GFunction)
	}
	s.SetContext(&s.budget)
	return s
}

// replaceFunctions adds the functions that Compile relies on, and replaces those of gopher-lua that differ from Lua's,
// cannot be interrupted, or could allocate without bound.
func (s *state) replaceFunctions() {
	library := func(name string) *lua.LTable { return s.GetGlobal(name).(*lua.LTable) }
	wrap := func(library *lua.LTable, name string, before func(*lua.LState)) {
		old := library.RawGetString(name).(*lua.LFunction)
		library.RawSetString(name, s.NewFunction(func(l *lua.LState) int {
			before(l)
			return old.GFunction(l)
		}))
	}
	all := s.SetFuncs(s.SetFuncs(s.G.Global, baseFunctions), map[string]lua.LGFunction{
		concatName: concat, moduloName: modulo, assignName: setElement, keyName: constructorKey, tableName: constructed,
		loopName: loopNumber, listName: identity,
	})
	// gopher-lua would also set the metatable of all strings or numbers.
	wrap(all, "setmetatable", func(l *lua.LState) { checkWritable(l, l.CheckTable(1)) })
	wrap(all, "select", func(l *lua.LState) {
		if text, ok := l.Get(1).(lua.LString); ok && text != "#" {
			convertArguments(l, "n-")
		}
	})

	s.SetFuncs(library("table"), tableFunctions)

	text := s.SetFuncs(library("string"), map[string]lua.LGFunction{
		"rep": repeat, "sub": sub, "upper": mapBytes(toUpper), "lower": mapBytes(toLower), "format": format,
		"find": find, "match": match, "gmatch": gmatch, "gfind": gmatch, "gsub": gsub,
		"byte": stringByte, "char": stringChar,
	})
	text.RawSetString("dump", lua.LNil)
	text.RawSetString("__index", lua.LNil)
	s.SetMetatable(lua.LString(""), stringMetatable(s.LState, text))

	numbers := s.SetFuncs(library("math"), map[string]lua.LGFunction{
		"random": random, "randomseed": randomSeed, "log10": log10, "modf": modf,
	})
	numbers.RawSetString("huge", lua.LNumber(math.Inf(1)))
	numbers.RawSetString("mod", numbers.RawGetString("fmod"))

	for name, functions := range signatures {
		for key, value := range Pairs(library(name)) {
			signature := cmp.Or(functions[key.String()], functions[""])
			if signature != "" && value.Type() == lua.LTFunction {
				wrap(library(name), key.String(), func(l *lua.LState) { convertArguments(l, signature) })
			}
		}
	}
}

// reset releases the values of a finished script, and reports whether the interpreter can be reused.
func (s *state) reset(globals map[string]lua.LValue) bool {
	for name := range globals {
		s.Env.RawSetString(name, lua.LNil)
	}
	s.SetTop(0)
	clear(s.registers.array)
	s.frames.dropPopped()
	s.execution = execution{}
	return len(s.registers.array) == initialValues && s.snapshot.matches(s.LState) // a stack never shrinks
}

// push pushes the results of a Lua function and returns their number.
func push(l *lua.LState, results ...lua.LValue) int {
	for _, value := range results {
		l.Push(value)
	}
	return len(results)
}

// Host returns the host value passed to Run, for use by library functions.
func Host(l *lua.LState) any { return budgetOf(l).state.host }
