package script

import (
	"reflect"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// gopher-lua's API hides much of what its values keep alive, such as spare capacity, deleted keys and popped frames.
// The types in this file mirror its unexported fields. TestLayoutMatchesInterpreter fails if an upgrade changes them.

// tableLayout mirrors lua.LTable.
type tableLayout struct {
	Metatable lua.LValue
	array     []lua.LValue
	dict      map[lua.LValue]lua.LValue
	strdict   map[string]lua.LValue
	keys      []lua.LValue // every key that dict and strdict have ever had
	_         map[lua.LValue]int
}

func layoutOf(table *lua.LTable) *tableLayout { return (*tableLayout)(unsafe.Pointer(table)) }

// upvalueLayout mirrors the start of lua.Upvalue.
type upvalueLayout struct {
	next *lua.Upvalue
}

func nextUpvalue(u *lua.Upvalue) *lua.Upvalue { return (*upvalueLayout)(unsafe.Pointer(u)).next }

// registers mirrors the start of the interpreter's value stack.
type registers struct {
	array []lua.LValue
}

// frames mirrors the interpreter's call stack.
type frames struct {
	array []frame
	sp    int // the number of frames in use
}

type frame struct {
	_        int
	Fn       *lua.LFunction
	_        *frame
	_        [6]int
	TailCall int
}

func stacksOf(l *lua.LState) (*registers, *frames) {
	state := reflect.ValueOf(l).Elem()
	return (*registers)(state.FieldByName("reg").UnsafePointer()),
		(*frames)(state.FieldByName("stack").Elem().UnsafePointer())
}

func openUpvaluesOf(l *lua.LState) **lua.Upvalue {
	return (**lua.Upvalue)(reflect.ValueOf(l).Elem().FieldByName("uvcache").Addr().UnsafePointer())
}

// dropPopped releases the functions of calls that have returned.
func (f *frames) dropPopped() {
	for i := f.sp; i < len(f.array) && f.array[i].Fn != nil; i++ {
		f.array[i].Fn = nil
	}
}

// forgetTailCalls resets the counts of tail calls. After an error, gopher-lua allocates a line of traceback for each.
func (f *frames) forgetTailCalls() {
	for i := range f.sp {
		f.array[i].TailCall = 0
	}
}

// numberAddress returns the address at which a lua.LNumber is stored.
func numberAddress(number lua.LValue) uintptr {
	return uintptr((*[2]unsafe.Pointer)(unsafe.Pointer(&number))[1])
}
