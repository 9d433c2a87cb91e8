package cache

import (
	"math/bits"
	"reflect"
	"strings"
	"sync"
	"time"
	"unsafe"
)

const (
	// maxDepth bounds the recursion, and so the stack, for values such as linked lists.
	maxDepth = 1000
	// mapHeader is the approximate size of an empty map in bytes.
	mapHeader = 48
)

// sizer estimates the memory that values reference, also through unexported fields. It skips the unexported contents of
// a struct with a lock, an atomic or a channel, such as the database handle in an ORM row, because they are presumably
// being modified. Data that several values share counts for each, since any of them may be the last to keep it alive.
//
// It is safe for concurrent use.
type sizer struct {
	limit   uint64   // a walk stops once it has counted more bytes than this, which bounds its cost
	layouts sync.Map // layout by reflect.Type
}

// layout describes how to walk the values of a type.
type layout struct {
	flat    bool // has no references to follow
	guarded bool // has a lock, an atomic or a channel, or points to a lock
	noCopy  bool // has a lock of size zero, which only marks the type for go vet, as in Protocol Buffers
}

// referenced returns the number of bytes referenced by the variable that pointer points to.
func (s *sizer) referenced(pointer any) int { return (&walk{sizer: s}).measure(pointer) }

// immutable is like referenced, but does not follow pointers, slices and maps, whose targets might be changing.
func (s *sizer) immutable(pointer any) int { return (&walk{sizer: s, shallow: true}).measure(pointer) }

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

// walk measures one value.
type walk struct {
	*sizer
	shallow   bool // see immutable
	bytes     int  // counted so far
	visited   map[reference]bool
	postponed []reflect.Value // beyond maxDepth
}

// reference includes the type, because a struct and its first field have the same address.
type reference struct {
	address unsafe.Pointer
	typ     reflect.Type
}

func (w *walk) measure(pointer any) int {
	w.add(reflect.ValueOf(pointer).Elem(), 0)
	for i := 0; i < len(w.postponed); i++ { // grows during the loop
		w.add(w.postponed[i], 0)
	}
	return w.bytes
}

func (w *walk) full() bool { return uint64(w.bytes) > w.limit }

// add counts the bytes referenced by v.
func (w *walk) add(v reflect.Value, depth int) {
	if v.Kind() == reflect.String {
		w.bytes += allocated(v.Len())
		return
	}
	l := w.layoutOf(v.Type())
	if l.flat || w.full() {
		return
	}
	if depth++; depth > maxDepth {
		w.postponed = append(w.postponed, v)
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			w.bytes += int(v.Elem().Type().Size())
			w.add(v.Elem(), depth)
		}
	case reflect.Array:
		w.elements(v, depth)
	case reflect.Struct:
		// A guarded struct counts only with its exported fields, and only if exported fields lead to it.
		for i := range v.NumField() {
			field := v.Field(i)
			if field.CanInterface() || !l.guarded && (!l.noCopy || v.Type().Field(i).IsExported()) {
				w.add(field, depth)
			}
		}
	default:
		w.follow(v, depth)
	}
}

// follow is like add for a pointer, slice or map.
func (w *walk) follow(v reflect.Value, depth int) {
	to := reference{v.UnsafePointer(), v.Type()}
	if to.address == nil || w.shallow || w.visited[to] {
		return
	}
	if w.visited == nil {
		w.visited = map[reference]bool{}
	}
	w.visited[to] = true
	switch v.Kind() {
	case reflect.Pointer:
		w.bytes += allocated(int(to.typ.Elem().Size()))
		w.add(v.Elem(), depth)
	case reflect.Slice:
		w.bytes += allocated(v.Cap() * int(to.typ.Elem().Size()))
		w.elements(v, depth)
	default:
		w.entries(v, depth)
	}
}

func (w *walk) elements(v reflect.Value, depth int) {
	if !w.layoutOf(v.Type().Elem()).flat {
		for i := 0; i < v.Len() && !w.full(); i++ {
			w.add(v.Index(i), depth)
		}
	}
}

// entries counts a map. Its table has a power of two of slots, at least 8, and is at most 7/8 full.
func (w *walk) entries(v reflect.Value, depth int) {
	key, element, slots := v.Type().Key(), v.Type().Elem(), 8
	if v.Len() > slots {
		slots = 1 << bits.Len(uint((v.Len()*8-1)/7))
	}
	w.bytes += mapHeader + slots*int(key.Size()+element.Size()+1)
	if !w.layoutOf(key).flat || !w.layoutOf(element).flat {
		for iter := v.MapRange(); !w.full() && iter.Next(); {
			w.add(iter.Key(), depth)
			w.add(iter.Value(), depth)
		}
	}
}

// allocated rounds a size up to the allocator's smallest size class.
func allocated(bytes int) int { return (bytes + 7) &^ 7 }
