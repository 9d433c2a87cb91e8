package script

import (
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// Approximate sizes of gopher-lua's data structures, in bytes.
const (
	slotBytes     = 16   // a register, an array element, or the header of a string
	tableBytes    = 144  // an empty table
	hashBytes     = 512  // the maps of a table that has keys outside its array
	keyBytes      = 128  // one such key
	argBytes      = 2304 // the oversized map of a vararg function's arg table
	functionBytes = 64
	upvalueBytes  = 48
	// numberBlock is the size and alignment of the blocks in which numbers are allocated. One number retains its block.
	numberBlock = 256
	// shortString is the length below which a string is counted once per reference, which saves a map entry.
	shortString = 64
)

// shallowBytes returns the size of a value, without the values that it refers to.
func shallowBytes(value lua.LValue) int {
	switch v := value.(type) {
	case lua.LString:
		return slotBytes + len(v)
	case *lua.LFunction:
		return functionBytes + 8*len(v.Upvalues)
	case *lua.LTable:
		table := layoutOf(v)
		bytes := tableBytes + slotBytes*cap(table.array) + keyBytes*len(table.keys)
		if len(table.keys) > 0 {
			bytes += hashBytes
			if table.keys[0] == lua.LString("n") {
				bytes += argBytes
			}
		}
		return bytes
	}
	return slotBytes
}

// reachableBytes returns the size of everything that the running script keeps alive.
func (s *state) reachableBytes() int {
	s.frames.dropPopped()
	h := heap{seen: map[uintptr]struct{}{}, shared: s.snapshot.tables}
	h.bytes = slotBytes * len(s.registers.array)
	h.scanTable(layoutOf(s.Env))
	for _, value := range s.registers.array {
		h.mark(value)
	}
	for _, frame := range s.frames.array[:s.frames.sp] {
		h.mark(frame.Fn)
	}
	for len(h.unscanned) > 0 {
		last := len(h.unscanned) - 1
		value := h.unscanned[last]
		h.unscanned = h.unscanned[:last]
		switch v := value.(type) {
		case *lua.LTable:
			h.scanTable(layoutOf(v))
		case *lua.LFunction:
			h.scanFunction(v)
		}
	}
	return h.bytes
}

// heap is a traversal of a script's values, like the mark phase of a garbage collector.
type heap struct {
	bytes     int
	seen      map[uintptr]struct{}
	shared    map[*lua.LTable]tableCopy // the libraries, which are not counted
	unscanned []lua.LValue              // marked tables and functions
	lastBlock uintptr                   // neighboring numbers tend to share a block
}

// first reports whether address is seen for the first time.
func (h *heap) first(address uintptr) bool {
	before := len(h.seen)
	h.seen[address] = struct{}{}
	return len(h.seen) > before
}

func (h *heap) mark(value lua.LValue) {
	switch v := value.(type) {
	case lua.LNumber:
		block := numberAddress(value) | (numberBlock - 1) // an odd address, unlike that of any other value
		if block != h.lastBlock && h.first(block) {
			h.bytes += numberBlock
		}
		h.lastBlock = block
	case lua.LString:
		h.markString(string(v))
	case *lua.LTable:
		if _, shared := h.shared[v]; !shared {
			h.markContainer(v, unsafe.Pointer(v))
		}
	case *lua.LFunction:
		h.markContainer(v, unsafe.Pointer(v))
	}
}

// markString relies on library functions to copy substrings, which would otherwise retain more than their length.
func (h *heap) markString(s string) {
	h.bytes += slotBytes
	if len(s) < shortString || h.first(uintptr(unsafe.Pointer(unsafe.StringData(s)))) {
		h.bytes += len(s)
	}
}

func (h *heap) markContainer(value lua.LValue, address unsafe.Pointer) {
	if h.first(uintptr(address)) {
		h.bytes += shallowBytes(value)
		h.unscanned = append(h.unscanned, value)
	}
}

func (h *heap) scanTable(table *tableLayout) {
	h.mark(table.Metatable)
	for _, value := range table.array[:cap(table.array)] {
		h.mark(value)
	}
	for _, key := range table.keys {
		h.mark(key)
	}
	for key, value := range table.dict {
		h.mark(key)
		h.mark(value)
	}
	for key, value := range table.strdict {
		h.markString(key) // it may be another copy than the one in keys
		h.mark(value)
	}
}

func (h *heap) scanFunction(function *lua.LFunction) {
	for _, u := range function.Upvalues {
		for ; u != nil && h.first(uintptr(unsafe.Pointer(u))); u = nextUpvalue(u) {
			h.bytes += upvalueBytes
			h.mark(u.Value())
		}
	}
}
