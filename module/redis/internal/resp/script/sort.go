package script

import lua "github.com/yuin/gopher-lua"

// tableSort implements table.sort. It can be interrupted, and it partitions as Lua's quicksort does, so that equal
// elements end up in the same order.
func tableSort(l *lua.LState) int {
	table := l.CheckTable(1)
	checkWritable(l, table)
	sorter{l, table, l.OptFunction(2, nil)}.sort(1, table.Len())
	return 0
}

type sorter struct {
	l       *lua.LState
	table   *lua.LTable
	compare *lua.LFunction // nil for the < operator
}

// sort sorts the elements from low to high, inclusive. It recurses only into the smaller part.
func (s sorter) sort(low, high int) {
	for low < high {
		s.order(low, high)
		if high-low == 1 {
			return
		}
		middle := (low + high) / 2
		if !s.order(low, middle) {
			s.order(middle, high)
		}
		if high-low == 2 {
			return
		}
		if pivot := s.partition(low, middle, high); pivot-low < high-pivot {
			s.sort(low, pivot-1)
			low = pivot + 1
		} else {
			s.sort(pivot+1, high)
			high = pivot - 1
		}
	}
}

// partition moves the middle element to its final position, which it returns.
func (s sorter) partition(low, middle, high int) int {
	pivot := s.at(middle)
	s.l.Push(pivot) // so that it is measured even if the comparison removes it from the table
	s.swap(middle, high-1)
	for i, j := low, high-1; ; s.swap(i, j) {
		for i++; s.less(s.at(i), pivot); i++ {
			s.consistent(i <= high)
		}
		for j--; s.less(pivot, s.at(j)); j-- {
			s.consistent(j >= low)
		}
		if j < i {
			s.swap(high-1, i)
			s.l.Pop(1)
			return i
		}
	}
}

func (s sorter) consistent(is bool) {
	if !is {
		s.l.RaiseError("invalid order function for sorting")
	}
}

// order swaps two elements if the second is less, and reports whether it did.
func (s sorter) order(i, j int) bool {
	less := s.less(s.at(j), s.at(i))
	if less {
		s.swap(i, j)
	}
	return less
}

func (s sorter) at(i int) lua.LValue { return s.table.RawGetInt(i) }

func (s sorter) swap(i, j int) {
	a, b := s.at(i), s.at(j)
	s.table.RawSetInt(i, b)
	s.table.RawSetInt(j, a)
}

func (s sorter) less(a, b lua.LValue) bool {
	budgetOf(s.l).check()
	if s.compare == nil {
		return s.l.LessThan(a, b)
	}
	return lua.LVAsBool(callWith(s.l, s.compare, a, b))
}

// callWith returns the first result of a function.
func callWith(l *lua.LState, function, a, b lua.LValue) lua.LValue {
	push(l, function, a, b)
	l.Call(2, 1)
	result := l.Get(-1)
	l.Pop(1)
	return result
}
