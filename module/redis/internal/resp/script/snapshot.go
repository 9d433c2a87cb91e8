package script

import (
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// snapshot is a copy of everything in an interpreter that outlives a script.
type snapshot struct {
	tables     map[*lua.LTable]tableCopy
	functions  map[*lua.LFunction]bool
	metatables map[lua.LValue]lua.LValue // of userdata, and of one value of each type that has a common metatable
}

// tableCopy is the content of a table.
type tableCopy struct {
	metatable    lua.LValue
	keys, values []lua.LValue
}

// equals compares with a table. It avoids iterating over maps, which would take longer than most scripts.
func (c tableCopy) equals(table *lua.LTable) bool {
	for i, key := range c.keys {
		if table.RawGet(key) != c.values[i] {
			return false
		}
	}
	now := layoutOf(table)
	return now.Metatable == c.metatable && len(now.array)+len(now.dict)+len(now.strdict) == len(c.keys)
}

// takeSnapshot copies what is reachable from the global variables and from the metatables of the basic types.
func takeSnapshot(l *lua.LState) *snapshot {
	s := &snapshot{map[*lua.LTable]tableCopy{}, map[*lua.LFunction]bool{}, map[lua.LValue]lua.LValue{}}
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
		c := tableCopy{metatable: v.Metatable}
		v.ForEach(func(key, value lua.LValue) { c.keys, c.values = append(c.keys, key), append(c.values, value) })
		s.tables[v] = c
		for _, inner := range slices.Concat(c.keys, c.values, []lua.LValue{c.metatable}) {
			s.add(l, inner)
		}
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
		if !was.equals(table) {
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
