package cache

import (
	"reflect"
	"time"

	"github.com/vmihailenco/msgpack/v5"
)

// keyScope returns the purge scope of a key. Equal keys must map to the same scope on every node, or Invalidate would
// miss entries. Collisions only cause extra invalidations.
func keyScope(key any) string {
	packed, _ := msgpack.Marshal(identity(reflect.ValueOf(key))) // cannot fail for basic types
	return scope('k', packed)
}

// identity returns the parts of a key that == compares and that are stable across processes. Plain msgpack would omit
// unexported fields and follow pointers to mutable data.
func identity(v reflect.Value) any {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		return v.String()
	case kind == reflect.Bool:
		return v.Bool()
	case v.CanInt():
		return v.Int()
	case v.CanUint():
		return v.Uint()
	case v.CanFloat() && v.Float() != 0: // 0 and -0 are equal, but have different bits
		return v.Float()
	case kind == reflect.Interface:
		return identity(v.Elem())
	case kind == reflect.Array:
		return identities(v.Len(), v.Index)
	case kind != reflect.Struct:
		return nil
	case !v.CanConvert(timeType):
		return identities(v.NumField(), v.Field)
	case v.CanInterface():
		return v.Convert(timeType).Interface()
	default:
		return nil // unexported time: its fields depend on the process's monotonic clock
	}
}

var timeType = reflect.TypeFor[time.Time]()

func identities(count int, part func(int) reflect.Value) []any {
	parts := make([]any, count)
	for i := range parts {
		parts[i] = identity(part(i))
	}
	return parts
}
