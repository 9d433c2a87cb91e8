package script

import (
	"context"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// Libraries are the functions that scripts can use in addition to the standard ones of Lua. The keys are the names of the library and of
// the function.
type Libraries map[string]map[string]lua.LValue

// Pool runs scripts. It keeps interpreters for the next script.
type Pool struct {
	open   func(l *lua.LState) Libraries
	states sync.Pool
}

// NewPool returns a pool whose scripts have these libraries. open is called for each new interpreter.
func NewPool(open func(l *lua.LState) Libraries) *Pool {
	return &Pool{open: open}
}

// state is one interpreter. All that a script can change outlives it only in globals, which Run empties.
type state struct {
	*lua.LState
	tenant  string // of all scripts that it runs
	budget  budget
	globals *lua.LTable
}

// removed are functions of Lua that read files or compile text, or that would let a script change the next one.
var removed = []string{"dofile", "loadfile", "load", "loadstring", "require", "module", "print", "_printregs", "collectgarbage", "newproxy", "setfenv", "getfenv"}

// maxValues is how many values a script can have on its stack. Redis lets unpack return 8000.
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
		l.RaiseError("Attempt to modify a readonly table: script attempted to create global variable '%s'", l.Get(2).String())
		return 0
	}))
	protected[behind] = true
	s.globals.Metatable = behind
	s.Env = s.globals
	return s
}

// Run runs a script and returns its result. globals are the variables that the script has. host is for the functions of Libraries.
// Run returns ErrLimit, or the error that the script has raised as a *lua.ApiError.
//
// Tenants never share an interpreter. So a hole in the sandbox cannot give a script the keys of another tenant.
func (p *Pool) Run(ctx context.Context, tenant string, script *lua.FunctionProto, globals map[string]lua.LValue, host any) (lua.LValue, error) {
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
		return nil, ErrLimit // and the interpreter is not used again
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
