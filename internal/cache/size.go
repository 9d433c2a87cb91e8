package cache

import (
	"reflect"
	"unsafe"
)

// sizeOf returns the approximate deep size of value in bytes.
func sizeOf[T any](value T) int {
	return int(unsafe.Sizeof(value)) + sizer{}.referenced(reflect.ValueOf(&value).Elem())
}

// sizer tracks visited addresses to handle cycles.
type sizer map[unsafe.Pointer]bool

// referenced returns the number of bytes referenced by v.
func (s sizer) referenced(v reflect.Value) (bytes int) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Map, reflect.Slice:
		// Skip unexported pointers and maps. They often reference data that other goroutines mutate, such as the
		// database handle in an ORM row.
		if v.IsNil() || s[v.UnsafePointer()] || v.Kind() != reflect.Slice && !v.CanInterface() {
			return 0
		}
		s[v.UnsafePointer()] = true
	}
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Pointer, reflect.Interface:
		return s.whole(v.Elem())
	case reflect.Slice:
		return v.Cap()*int(v.Type().Elem().Size()) + s.referencedByElements(v)
	case reflect.Array:
		return s.referencedByElements(v)
	case reflect.Map:
		for key, element := range v.Seq2() {
			bytes += s.whole(key) + s.whole(element)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			bytes += s.referenced(v.Field(i))
		}
	}
	return bytes
}

func (s sizer) whole(v reflect.Value) int {
	if !v.IsValid() {
		return 0
	}
	return int(v.Type().Size()) + s.referenced(v)
}

func (s sizer) referencedByElements(v reflect.Value) (bytes int) {
	if v.Type().Elem().Kind() <= reflect.Complex128 { // numbers hold no references
		return 0
	}
	for i := range v.Len() {
		bytes += s.referenced(v.Index(i))
	}
	return bytes
}
