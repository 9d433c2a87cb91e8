package script

import (
	"iter"
	"math"

	lua "github.com/yuin/gopher-lua"
)

// NewTable returns a table with room for so many array elements. Library functions must use it for their results:
// gopher-lua's own tables allocate room for 32 keys at once, which cannot be measured.
func NewTable(elements int) *lua.LTable {
	table := &lua.LTable{Metatable: lua.LNil}
	layout := layoutOf(table)
	layout.array = make([]lua.LValue, 0, elements)
	layout.strdict = map[string]lua.LValue{}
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

// constructed returns its first argument, a new table. Like any function's result, the table is then charged. If the
// second argument is an index, the remaining ones are stored after it.
func constructed(l *lua.LState) int {
	table := l.CheckTable(1)
	for i := 3; i <= l.GetTop(); i++ {
		key := lua.LNumber(l.CheckInt(2) + i - 2)
		prepareWrite(l, table, key)
		table.RawSet(key, l.Get(i))
	}
	return push(l, table)
}

// tableFunctions replace or complete gopher-lua's table library.
var tableFunctions = map[string]lua.LGFunction{
	"concat": tableConcat, "sort": tableSort, "insert": tableInsert, "remove": tableRemove, "maxn": tableMaxN,
	"foreach": func(l *lua.LState) int { return forEach(l, Pairs(l.CheckTable(1))) },
	"foreachi": func(l *lua.LState) int {
		table := l.CheckTable(1)
		return forEach(l, func(yield func(key, value lua.LValue) bool) {
			for i, last := 1, table.Len(); i <= last && yield(lua.LNumber(i), table.RawGetInt(i)); i++ {
			}
		})
	},
}

func tableConcat(l *lua.LState) int {
	table, separator := l.CheckTable(1), l.OptString(2, "")
	text := builder{l: l}
	for i, last := l.OptInt(3, 1), l.OptInt(4, table.Len()); i <= last; i++ {
		value := table.RawGet(lua.LNumber(i))
		element, ok := ToString(value)
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", value.Type(), i)
		}
		text.write(element)
		if i < last {
			text.write(separator)
		}
	}
	return push(l, lua.LString(text.String()))
}

func tableInsert(l *lua.LState) int {
	table := l.CheckTable(1)
	checkWritable(l, table)
	switch l.GetTop() {
	case 2:
		table.Append(l.Get(2))
	case 3:
		position := int(checkNumber(l, 2))
		prepareWrite(l, table, lua.LNumber(position))
		table.Insert(position, l.Get(3))
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	return 0
}

func tableRemove(l *lua.LState) int {
	table := l.CheckTable(1)
	checkWritable(l, table)
	length := table.Len()
	position := l.OptInt(2, length)
	if position < 1 || position > length {
		return 0
	}
	return push(l, table.Remove(position))
}

func tableMaxN(l *lua.LState) int {
	var largest lua.LNumber
	for key := range Pairs(l.CheckTable(1)) {
		n, _ := key.(lua.LNumber)
		largest = max(largest, n)
	}
	return push(l, largest)
}

// forEach calls its second argument with each key and value, and returns the first result that is not nil.
func forEach(l *lua.LState, entries iter.Seq2[lua.LValue, lua.LValue]) int {
	function := l.CheckFunction(2)
	for key, value := range entries {
		budgetOf(l).check()
		if result := callWith(l, function, key, value); result != lua.LNil {
			return push(l, result)
		}
	}
	return 0
}
