package script

import (
	"reflect"
	"slices"
	"testing"
)

func TestLayoutMatchesInterpreter(t *testing.T) {
	if err := CheckLayout(); err != nil {
		t.Error(err)
	}
	// The type of the call stack depends on the interpreter's options.
	if err := checkState(reflect.ValueOf(newPool().newState("").LState).Elem()); err != nil {
		t.Error(err)
	}
}

func TestLayoutCheckDetectsChanges(t *testing.T) {
	fields := slices.Collect(reflect.TypeFor[frames]().Fields())
	array, sp := fields[0], fields[1]
	if err := checkMirror[frames](reflect.StructOf(fields), wholeStruct); err != nil {
		t.Fatalf("the same fields: got %v, want no error", err)
	}
	field := func(name string, value any) reflect.StructField {
		return reflect.StructField{Name: name, PkgPath: sp.PkgPath, Type: reflect.TypeOf(value)}
	}
	for change, fields := range map[string][]reflect.StructField{
		"removed":         {array},
		"added":           {array, sp, field("limit", 0)},
		"moved":           {sp, array},
		"renamed":         {array, field("top", 0)},
		"another type":    {array, field("sp", uint(0))},
		"another element": {field("array", []*frame{}), sp},
	} {
		if checkMirror[frames](reflect.StructOf(fields), wholeStruct) == nil {
			t.Errorf("%s: got no error, want one", change)
		}
	}
	if checkState(reflect.ValueOf(struct{}{})) == nil {
		t.Error("an interpreter without the fields: got no error, want one")
	}
}
