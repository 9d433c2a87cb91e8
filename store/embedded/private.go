package embedded

import "reflect"

// privateField returns the address of an unexported field of etcd, following pointers and interfaces along a path of
// field names. It returns nil if there is no such field of type T.
func privateField[T any](root any, path ...string) *T {
	value := reflect.ValueOf(root)
	for _, name := range path {
		for value.Kind() == reflect.Interface || value.Kind() == reflect.Pointer {
			value = value.Elem()
		}
		if value.Kind() != reflect.Struct {
			return nil
		}
		value = value.FieldByName(name)
	}
	if !value.CanAddr() || value.Type() != reflect.TypeFor[T]() {
		return nil
	}
	return (*T)(value.Addr().UnsafePointer())
}
