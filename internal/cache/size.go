package cache

import (
	"maps"
	"math/bits"
	"reflect"
	"strings"
	"sync"
	"time"
	"unsafe"
	"weak"
)

const (
	// sharedBytes is the size from which the sizer remembers an object in order to notice that values share it, and
	// maxRemembered limits the number of such objects.
	sharedBytes, maxRemembered = 4 << 10, 1024
	// maxDepth bounds the recursion, and so the stack, for values such as linked lists.
	maxDepth = 1000
	// mapHeader is the approximate size of an empty map in bytes.
	mapHeader = 48
)

// sizer estimates the memory that values reference, also through unexported fields. Those often lead to things that a
// value does not own, such as the database handle in an ORM row, so the sizer skips two kinds of object:
//
//   - A struct with a lock, an atomic or a channel is presumably being modified. See layout.
//   - A large object behind an unexported field is counted, and walked, only for the first value that references it.
//
// The zero value is ready to use. It is safe for concurrent use.
type sizer struct {
	layouts sync.Map // layout by reflect.Type

	mu    sync.RWMutex // guards large
	large map[uintptr]largeObject
}

// largeObject is an object that an earlier value has referenced.
type largeObject struct {
	object weak.Pointer[byte] // detects the reuse of its address
	shared bool               // a second value has referenced it
}

// layout describes how to walk the values of a type.
type layout struct {
	flat    bool // has no references to follow
	guarded bool // has a lock, an atomic or a channel, or points to a lock
	noCopy  bool // has a lock of size zero, which only marks the type for go vet, as in Protocol Buffers
}

// referenced returns the number of bytes referenced by the variable that pointer points to.
func (s *sizer) referenced(pointer any) int {
	w := walk{sizer: s}
	bytes := w.referenced(reflect.ValueOf(pointer).Elem(), 0)
	for i := 0; i < len(w.postponed); i++ { // grows during the loop
		bytes += w.referenced(w.postponed[i], 0)
	}
	return bytes
}

func (s *sizer) layoutOf(t reflect.Type) (l layout) {
	if known, ok := s.layouts.Load(t); ok {
		return known.(layout)
	}
	switch kind := t.Kind(); {
	case isSync(t), kind == reflect.Pointer && isSync(t.Elem()), kind == reflect.Chan:
		l = layout{flat: true, guarded: true}
	case t == reflect.TypeFor[*time.Location](), strings.HasPrefix(t.Name(), "_Ctype_"): // shared, or not Go's memory
		l.flat = true
	case kind == reflect.Array:
		if l = s.layoutOf(t.Elem()); t.Len() == 0 {
			l = layout{flat: true, noCopy: l.guarded}
		}
	case kind == reflect.Struct:
		l.flat = true
		for field := range t.Fields() {
			f := s.layoutOf(field.Type)
			l = layout{flat: l.flat && f.flat, guarded: l.guarded || f.guarded, noCopy: l.noCopy || f.noCopy}
		}
	default:
		l.flat = kind <= reflect.Complex128 || kind == reflect.Func || kind == reflect.UnsafePointer
	}
	s.layouts.Store(t, l)
	return l
}

func isSync(t reflect.Type) bool { return t.PkgPath() == "sync" || t.PkgPath() == "sync/atomic" }

// isShared reports whether an earlier value has referenced the object.
func (s *sizer) isShared(object unsafe.Pointer) bool {
	s.mu.RLock()
	known, ok := s.large[uintptr(object)]
	s.mu.RUnlock()
	if ok = ok && known.object.Value() != nil; ok && !known.shared {
		s.remember(object, true)
	}
	return ok
}

func (s *sizer) remember(object unsafe.Pointer, shared bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.large) >= maxRemembered {
		maps.DeleteFunc(s.large, func(_ uintptr, o largeObject) bool { return !o.shared || o.object.Value() == nil })
		if len(s.large) > maxRemembered/2 {
			s.large = nil
		}
	}
	if s.large == nil {
		s.large = map[uintptr]largeObject{}
	}
	s.large[uintptr(object)] = largeObject{weak.Make((*byte)(object)), shared}
}

// walk measures one value.
type walk struct {
	*sizer
	visited   map[reference]bool
	postponed []reflect.Value // beyond maxDepth
}

// reference includes the type, because a struct and its first field have the same address.
type reference struct {
	address unsafe.Pointer
	typ     reflect.Type
}

// referenced returns the number of bytes referenced by v.
func (w *walk) referenced(v reflect.Value, depth int) (bytes int) {
	if v.Kind() == reflect.String {
		return allocated(v.Len())
	}
	l := w.layoutOf(v.Type())
	if l.flat {
		return 0
	}
	if depth++; depth > maxDepth {
		w.postponed = append(w.postponed, v)
		return 0
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			return int(v.Elem().Type().Size()) + w.referenced(v.Elem(), depth)
		}
	case reflect.Array:
		return w.elements(v, depth)
	case reflect.Struct:
		// A guarded struct counts only with its exported fields, and only if exported fields lead to it.
		for i := range v.NumField() {
			field := v.Field(i)
			if field.CanInterface() || !l.guarded && (!l.noCopy || v.Type().Field(i).IsExported()) {
				bytes += w.referenced(field, depth)
			}
		}
	default:
		return w.follow(v, depth)
	}
	return bytes
}

// follow is like referenced for a pointer, slice or map.
func (w *walk) follow(v reflect.Value, depth int) (bytes int) {
	to := reference{v.UnsafePointer(), v.Type()}
	if to.address == nil || w.visited[to] {
		return 0
	}
	if w.visited == nil {
		w.visited = map[reference]bool{}
	}
	w.visited[to] = true
	if !v.CanInterface() && w.isShared(to.address) {
		return 0
	}
	var own int // the object itself, without what it references
	switch v.Kind() {
	case reflect.Pointer:
		own, bytes = allocated(int(to.typ.Elem().Size())), w.referenced(v.Elem(), depth)
	case reflect.Slice:
		own, bytes = allocated(v.Cap()*int(to.typ.Elem().Size())), w.elements(v, depth)
	default:
		bytes = w.entries(v, depth)
	}
	// An object without references may lie outside the Go heap, where weak pointers are fatal.
	if bytes >= sharedBytes && !v.CanInterface() {
		w.remember(to.address, false)
	}
	return own + bytes
}

func (w *walk) elements(v reflect.Value, depth int) (bytes int) {
	if !w.layoutOf(v.Type().Elem()).flat {
		for i := range v.Len() {
			bytes += w.referenced(v.Index(i), depth)
		}
	}
	return bytes
}

// entries returns the size of a map. Its table has a power of two of slots, at least 8, and is at most 7/8 full.
func (w *walk) entries(v reflect.Value, depth int) int {
	key, element, slots := v.Type().Key(), v.Type().Elem(), 8
	if v.Len() > slots {
		slots = 1 << bits.Len(uint((v.Len()*8-1)/7))
	}
	bytes := mapHeader + slots*int(key.Size()+element.Size()+1)
	if !w.layoutOf(key).flat || !w.layoutOf(element).flat {
		for iter := v.MapRange(); iter.Next(); {
			bytes += w.referenced(iter.Key(), depth) + w.referenced(iter.Value(), depth)
		}
	}
	return bytes
}

// allocated rounds a size up to the allocator's smallest size class.
func allocated(bytes int) int { return (bytes + 7) &^ 7 }
