package script

import (
	"iter"
	"math"
	"sort"

	lua "github.com/yuin/gopher-lua"
)

// NewTable returns a table with room for so many array elements. Library functions must use it for their results:
// gopher-lua's own tables allocate room for 32 keys at once, which cannot be measured.
func NewTable(elements int) *lua.LTable {
	table := &lua.LTable{Metatable: lua.LNil}
	layout := layoutOf(table)
	layout.array, layout.strdict = make([]lua.LValue, 0, elements), map[string]lua.LValue{}
	return table
}

// Pairs iterates over a table in the order of Lua's pairs. Unlike that of ForEach, the order is deterministic.
func Pairs(table *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, value lua.LValue) bool) {
		for key, value := table.Next(lua.LNil); key != lua.LNil && yield(key, value); {
			key, value = table.Next(key)
		}
	}
}

// shapeOf returns the number of keys in a table, and the last key if all are positive integers, or else -1.
func shapeOf(table *lua.LTable) (keys, last int) {
	for key := range Pairs(table) {
		keys++
		if n, _ := key.(lua.LNumber); last >= 0 && n >= 1 && float64(n) == math.Trunc(float64(n)) {
			last = max(last, int(min(n, math.MaxInt32)))
		} else {
			last = -1
		}
	}
	return keys, last
}

// checkWritable raises an error if table belongs to a library.
func checkWritable(l *lua.LState, table *lua.LTable) {
	if budgetOf(l).state.snapshot.has(table) {
		l.RaiseError("Attempt to modify a readonly table")
	}
}

// reserveArray reserves the memory to extend an array of the given length up to key. gopher-lua has no sparse arrays.
func reserveArray(l *lua.LState, length int, key lua.LValue) {
	n, _ := key.(lua.LNumber)
	if n > lua.LNumber(length+1) && n < lua.LNumber(lua.MaxArrayIndex) && float64(n) == math.Trunc(float64(n)) {
		Reserve(l, (int(n)-length)*slotBytes)
	}
}

// prepareWrite must precede setting a key of a table.
func prepareWrite(l *lua.LState, table *lua.LTable, key lua.LValue) {
	checkWritable(l, table)
	reserveArray(l, len(layoutOf(table).array), key)
}

// setElement implements object[key] = value. It follows __newindex itself, to find the table that is modified.
func setElement(l *lua.LState) int {
	object, key, value := l.Get(1), l.Get(2), l.Get(3)
	for range lua.MaxTableGetLoop {
		table, isTable := object.(*lua.LTable)
		handler := l.GetMetaField(object, "__newindex")
		switch {
		case isTable && (handler == lua.LNil || table.RawGet(key) != lua.LNil):
			prepareWrite(l, table, key)
			l.RawSet(table, key, value)
			return 0
		case handler == lua.LNil, handler.Type() == lua.LTFunction:
			l.SetTable(object, key, value) // raises an error, or calls the handler
			return 0
		}
		object = handler
	}
	l.RaiseError("loop in settable")
	return 0
}

// constructorKey returns its argument, a computed key in a table constructor.
func constructorKey(l *lua.LState) int {
	reserveArray(l, 0, l.Get(1))
	return 1
}

// constructed returns its argument, a table with computed keys. Like any function's result, the table is then charged.
func constructed(*lua.LState) int { return 1 }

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

// tableSort implements table.sort. Unlike gopher-lua's version, it can be interrupted.
func tableSort(l *lua.LState) int {
	table := l.CheckTable(1)
	checkWritable(l, table)
	sort.Sort(sorter{l, table, l.OptFunction(2, nil)})
	return 0
}

type sorter struct {
	l     *lua.LState
	table *lua.LTable
	less  *lua.LFunction // nil for the < operator
}

func (s sorter) Len() int { return s.table.Len() }

func (s sorter) Swap(i, j int) {
	a, b := s.table.RawGetInt(i+1), s.table.RawGetInt(j+1)
	s.table.RawSetInt(i+1, b)
	s.table.RawSetInt(j+1, a)
}

func (s sorter) Less(i, j int) bool {
	budgetOf(s.l).check()
	a, b := s.table.RawGetInt(i+1), s.table.RawGetInt(j+1)
	if s.less == nil {
		return s.l.LessThan(a, b)
	}
	push(s.l, s.less, a, b)
	s.l.Call(2, 1)
	less := s.l.ToBool(-1)
	s.l.Pop(1)
	return less
}
