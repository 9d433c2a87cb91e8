package script

import (
	"reflect"
	"testing"

	lua "github.com/yuin/gopher-lua"
)

func TestLayoutMatchesInterpreter(t *testing.T) {
	l := reflect.ValueOf(newPool().newState("").LState).Elem()
	stack := l.FieldByName("stack").Elem().Elem()
	if got, want := l.FieldByName("uvcache").Type(), reflect.TypeFor[*lua.Upvalue](); got != want {
		t.Errorf("the open upvalues have the type %v, want %v", got, want)
	}
	for _, c := range []struct {
		mirror, original reflect.Type
		whole            bool
	}{
		{reflect.TypeFor[tableLayout](), reflect.TypeFor[lua.LTable](), true},
		{reflect.TypeFor[upvalueLayout](), reflect.TypeFor[lua.Upvalue](), false},
		{reflect.TypeFor[registers](), l.FieldByName("reg").Type().Elem(), false},
		{reflect.TypeFor[frames](), stack.Type(), true},
		{reflect.TypeFor[frame](), stack.FieldByName("array").Type().Elem(), true},
	} {
		if got, want := c.mirror.Size(), c.original.Size(); c.whole && got != want {
			t.Errorf("%v has %d bytes, want %d", c.mirror, got, want)
		}
		for got := range c.mirror.Fields() {
			want, found := c.original.FieldByName(got.Name)
			same := found && got.Offset == want.Offset &&
				(got.Type == want.Type || got.Type == reflect.TypeFor[[]frame]() && want.Type.Kind() == reflect.Slice)
			if got.Name != "_" && !same {
				t.Errorf("%v has the field %+v, want %+v", c.mirror, got, want)
			}
		}
	}
}
