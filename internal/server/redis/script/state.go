package script

import (
	"context"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// Pool runs scripts, reusing interpreters between them.
type Pool struct {
	// Open, if not nil, adds libraries to the global variables of each new interpreter.
	Open func(l *lua.LState)

	states sync.Pool
}

// state is one interpreter. The only script-modifiable state that outlives a script is Env, which Run clears.
type state struct {
	*lua.LState
	tenant string // an interpreter serves a single tenant
	budget budget
}

// removed lists the Lua functions that read files, compile source, or would let a script affect the next one.
var removed = []string{
	"dofile", "loadfile", "load", "loadstring", "require", "module",
	"print", "_printregs", "collectgarbage", "newproxy", "setfenv", "getfenv",
}

// maxValues is the size limit of a script's stack. Redis allows unpack to return 8000 values.
const maxValues = 20_000

func (p *Pool) newState(tenant string) *state {
	s := &state{LState: lua.NewState(lua.Options{SkipOpenLibs: true, RegistryMaxSize: maxValues}), tenant: tenant}
	s.budget.reset(context.Background(), nil)
	s.SetContext(&s.budget)
	for _, library := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		s.Push(s.NewFunction(library))
		s.Call(0, 0)
	}
	for _, name := range removed {
		s.SetGlobal(name, lua.LNil)
	}
	s.SetGlobal("cjson", openJSON(s.LState))
	s.SetGlobal("bit", openBit(s.LState))
	if p.Open != nil {
		p.Open(s.LState)
	}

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

	protected := map[lua.LValue]bool{all: true, meta: true}
	all.ForEach(func(_, value lua.LValue) { protected[value] = true })
	s.replace(protected)
	return s
}

// push pushes the results of a Lua function and returns their number.
func push(l *lua.LState, results ...lua.LValue) int {
	for _, value := range results {
		l.Push(value)
	}
	return len(results)
}

// Run runs a script with the given global variables and returns its result. The functions added by Open can retrieve
// host with [Host]. The error is ErrLimit, or a *lua.ApiError raised by the script.
//
// Tenants never share an interpreter, so a sandbox escape cannot expose another tenant's keys.
func (p *Pool) Run(
	ctx context.Context, tenant string, script *lua.FunctionProto, globals map[string]lua.LValue, host any,
) (lua.LValue, error) {
	s, _ := p.states.Get().(*state)
	if s == nil || s.tenant != tenant {
		s = p.newState(tenant)
	}
	s.budget.reset(ctx, host)
	for name, value := range globals {
		s.Env.RawSetString(name, value)
	}
	s.Push(s.NewFunctionFromProto(script))
	err := s.PCall(0, 1, nil)
	if s.budget.Err() != nil {
		return nil, ErrLimit // the interpreter is discarded
	}
	result := s.Get(-1) // nil after an error, which leaves the stack empty
	s.SetTop(0)
	for name := range globals {
		s.Env.RawSetString(name, lua.LNil)
	}
	s.budget.reset(context.Background(), nil)
	p.states.Put(s)
	return result, err
}
