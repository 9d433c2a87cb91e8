package script

import (
	"errors"
	"fmt"
	"reflect"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// gopher-lua's API hides much of what its values keep alive, such as spare capacity, deleted keys and popped frames.
// The types in this file mirror its unexported fields. CheckLayout fails if an upgrade changes them.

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

// CheckLayout returns an error if the program was built with a version of gopher-lua whose unexported fields differ
// from their mirrors. A script could then corrupt memory, so the caller must not run any.
func CheckLayout() error {
	l := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer l.Close()
	err := errors.Join(
		checkMirror[tableLayout](reflect.TypeFor[lua.LTable](), wholeStruct),
		checkMirror[upvalueLayout](reflect.TypeFor[lua.Upvalue](), startOfStruct),
		checkState(reflect.ValueOf(l).Elem()),
	)
	if err != nil {
		return fmt.Errorf("unsupported version of gopher-lua; build with the one in klatch's go.mod: %w", err)
	}
	return nil
}

// checkState checks the fields of a lua.LState that stacksOf and openUpvaluesOf read.
func checkState(state reflect.Value) error {
	upvalues := state.FieldByName("uvcache")
	values := state.FieldByName("reg")
	calls := state.FieldByName("stack")
	if !upvalues.IsValid() || upvalues.Type() != reflect.TypeFor[*lua.Upvalue]() || values.Kind() != reflect.Pointer ||
		calls.Kind() != reflect.Interface || calls.Elem().Kind() != reflect.Pointer {
		return fmt.Errorf("the field uvcache, reg or stack of %v has changed", state.Type())
	}
	return errors.Join(
		checkMirror[registers](values.Type().Elem(), startOfStruct),
		checkMirror[frames](calls.Elem().Type().Elem(), wholeStruct),
	)
}

// extent is how much of a struct a mirror covers.
type extent int

const (
	startOfStruct extent = iota
	wholeStruct
)

// checkMirror checks that each named field of Mirror has the same offset and type in original.
func checkMirror[Mirror any](original reflect.Type, covers extent) error {
	mirror := reflect.TypeFor[Mirror]()
	if original.Kind() != reflect.Struct || covers == wholeStruct && original.Size() != mirror.Size() {
		return fmt.Errorf("the type %v has changed", original)
	}
	for want := range mirror.Fields() {
		got, found := original.FieldByName(want.Name)
		inPlace := found && len(got.Index) == 1 && got.Offset == want.Offset
		switch {
		case want.Name == "_":
		case inPlace && want.Type == reflect.TypeFor[[]frame]() && got.Type.Kind() == reflect.Slice:
			if err := checkMirror[frame](got.Type.Elem(), wholeStruct); err != nil {
				return err
			}
		case !inPlace || got.Type != want.Type:
			return fmt.Errorf("the field %s of %v has changed", want.Name, original)
		}
	}
	return nil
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
