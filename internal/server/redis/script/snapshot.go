package script

import (
	"maps"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// snapshot is a copy of everything in an interpreter that outlives a script.
type snapshot struct {
	tables     map[*lua.LTable]tableLayout
	functions  map[*lua.LFunction]bool
	metatables map[lua.LValue]lua.LValue // of userdata, and of one value of each type that has a common metatable
}

// takeSnapshot copies what is reachable from the global variables and from the metatables of the basic types.
func takeSnapshot(l *lua.LState) *snapshot {
	s := &snapshot{map[*lua.LTable]tableLayout{}, map[*lua.LFunction]bool{}, map[lua.LValue]lua.LValue{}}
	s.add(l, l.G.Global)
	for _, value := range []lua.LValue{lua.LNil, lua.LTrue, lua.LNumber(0), lua.LString(""), l.GetGlobal("type")} {
		s.addMetatable(l, value)
	}
	return s
}

func (s *snapshot) add(l *lua.LState, value lua.LValue) {
	switch v := value.(type) {
	case *lua.LTable:
		if s.has(v) {
			return
		}
		table := layoutOf(v)
		s.tables[v] = tableLayout{
			Metatable: v.Metatable, array: slices.Clone(table.array),
			dict: maps.Clone(table.dict), strdict: maps.Clone(table.strdict),
		}
		s.add(l, v.Metatable)
		v.ForEach(func(key, value lua.LValue) {
			s.add(l, key)
			s.add(l, value)
		})
	case *lua.LFunction:
		s.functions[v] = true
		for _, upvalue := range v.Upvalues {
			s.add(l, upvalue.Value())
		}
	case *lua.LUserData:
		s.addMetatable(l, v)
	}
}

func (s *snapshot) addMetatable(l *lua.LState, value lua.LValue) {
	s.metatables[value] = l.GetMetatable(value)
	s.add(l, s.metatables[value])
}

func (s *snapshot) has(table *lua.LTable) bool {
	_, found := s.tables[table]
	return found
}

// matches reports whether the interpreter is unchanged. Library functions are immutable.
func (s *snapshot) matches(l *lua.LState) bool {
	for table, was := range s.tables {
		now := layoutOf(table)
		if now.Metatable != was.Metatable || !slices.Equal(now.array, was.array) ||
			!maps.Equal(now.dict, was.dict) || !maps.Equal(now.strdict, was.strdict) {
			return false
		}
	}
	for value, was := range s.metatables {
		if l.GetMetatable(value) != was {
			return false
		}
	}
	return true
}
