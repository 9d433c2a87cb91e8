package script

import (
	"context"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// Libraries holds the functions available to scripts beyond Lua's standard library, keyed by library name and function
// name.
type Libraries map[string]map[string]lua.LValue

// Pool runs scripts, reusing interpreters between them.
type Pool struct {
	open   func(l *lua.LState) Libraries
	states sync.Pool
}

// NewPool returns a pool that calls open to load the libraries into each new interpreter.
func NewPool(open func(l *lua.LState) Libraries) *Pool {
	return &Pool{open: open}
}

// state is one interpreter. The only script-modifiable state that outlives a script is globals, which Run clears.
type state struct {
	*lua.LState
	tenant  string // an interpreter serves a single tenant
	budget  budget
	globals *lua.LTable
}

// removed lists the Lua functions that read files, compile source, or would let a script affect the next one.
var removed = []string{
	"dofile", "loadfile", "load", "loadstring", "require", "module",
	"print", "_printregs", "collectgarbage", "newproxy", "setfenv", "getfenv",
}

// maxValues is the size limit of a script's stack. Redis allows unpack to return 8000 values.
const maxValues = 20_000

func newState(open func(l *lua.LState) Libraries) *state {
	s := &state{LState: lua.NewState(lua.Options{SkipOpenLibs: true, RegistryMaxSize: maxValues})}
	s.budget.reset(context.Background(), nil)
	s.SetContext(&s.budget)
	for _, library := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		s.Push(s.NewFunction(library))
		s.Call(0, 0)
	}
	all := s.Get(lua.GlobalsIndex).(*lua.LTable)
	for _, name := range removed {
		all.RawSetString(name, lua.LNil)
	}
	protected := map[*lua.LTable]bool{all: true}
	s.replace(protected)
	for name, functions := range open(s.LState) {
		library := s.NewTable()
		for function, value := range functions {
			library.RawSetString(function, value)
		}
		all.RawSetString(name, library)
	}
	all.ForEach(func(_, value lua.LValue) {
		if library, ok := value.(*lua.LTable); ok {
			protected[library] = true
		}
	})
	s.globals = s.NewTable()
	protected[s.globals] = true
	all.RawSetString("_G", s.globals)
	behind := s.NewTable()
	behind.RawSetString("__index", s.NewFunction(func(l *lua.LState) int {
		value := all.RawGet(l.Get(2))
		if value == lua.LNil {
			l.RaiseError("Script attempted to access nonexistent global variable '%s'", l.Get(2).String())
		}
		l.Push(value)
		return 1
	}))
	behind.RawSetString("__newindex", s.NewFunction(func(l *lua.LState) int {
		l.RaiseError("Attempt to modify a readonly table: script attempted to create global variable '%s'",
			l.Get(2).String())
		return 0
	}))
	protected[behind] = true
	s.globals.Metatable = behind
	s.Env = s.globals
	return s
}

// Run runs a script with the given global variables and returns its result. The functions in Libraries can retrieve
// host with [Host]. The error is ErrLimit, or a *lua.ApiError raised by the script.
//
// Tenants never share an interpreter, so a sandbox escape cannot expose another tenant's keys.
func (p *Pool) Run(
	ctx context.Context, tenant string, script *lua.FunctionProto, globals map[string]lua.LValue, host any,
) (lua.LValue, error) {
	s, _ := p.states.Get().(*state)
	if s == nil || s.tenant != tenant {
		s = newState(p.open)
		s.tenant = tenant
	}
	s.budget.reset(ctx, host)
	for name, value := range globals {
		s.globals.RawSetString(name, value)
	}
	s.Push(s.NewFunctionFromProto(script))
	err := s.PCall(0, 1, nil)
	if s.budget.Err() != nil {
		return nil, ErrLimit // the interpreter is discarded
	}
	result := lua.LValue(lua.LNil)
	if err == nil {
		result = s.Get(-1)
	}
	s.SetTop(0)
	for name := range globals {
		s.globals.RawSetString(name, lua.LNil)
	}
	s.budget.reset(context.Background(), nil)
	p.states.Put(s)
	return result, err
}
