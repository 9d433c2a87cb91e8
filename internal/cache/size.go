package cache

import "reflect"

// The application may be changing whatever a key or value refers to, under a lock that the cache knows nothing about.
// Iterating over such a map is a fatal error, which no recover can catch. So the cache follows no pointer, map or slice
// to measure, encode or print a value. It reads only its own copy, and the bytes of strings and byte slices.

// selfContained reports whether t consists only of booleans, numbers, strings, byte slices and times.
func selfContained(t reflect.Type) bool {
	switch kind := t.Kind(); {
	case t == timeType, isBytes(t), kind == reflect.String, isScalar(t):
		return true
	case kind == reflect.Array:
		return selfContained(t.Elem())
	case kind == reflect.Struct:
		for field := range t.Fields() {
			if !selfContained(field.Type) {
				return false
			}
		}
		return true
	default:
		return false
	}
}

// isScalar reports whether t is a boolean or a number.
func isScalar(t reflect.Type) bool { return t.Kind() <= reflect.Complex128 }

// contentSize returns the memory of the strings and byte slices that v holds directly. For a self-contained type, that
// is all the memory besides v itself.
func contentSize(v reflect.Value) (bytes int) {
	switch t := v.Type(); {
	case t.Kind() == reflect.String:
		return v.Len()
	case isBytes(t):
		return v.Cap()
	case t.Kind() == reflect.Struct:
		for i := range v.NumField() {
			bytes += contentSize(v.Field(i))
		}
	case t.Kind() == reflect.Array && !isScalar(t.Elem()):
		for i := range v.Len() {
			bytes += contentSize(v.Index(i))
		}
	}
	return bytes
}

// sizeOf returns the contentSize of a variable of type t that holds value.
func sizeOf(t reflect.Type, value any) int {
	if t.Kind() == reflect.Interface { // the variable only refers to value
		return 0
	}
	return contentSize(reflect.ValueOf(value))
}
