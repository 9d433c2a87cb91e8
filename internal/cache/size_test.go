package cache

import (
	"embed"
	"reflect"
	"sync"
	"testing"
	"time"
)

type tree struct {
	Parent   *tree
	Children []*tree
	Data     []byte
}

type list struct{ next *list }

// handle resembles a database handle: it has a lock, and is modified at any time.
type handle struct {
	mu    sync.Mutex
	Conns map[int][]byte
}

func sizeOf(value any) int { return (&sizer{limit: 64 << 20}).referenced(&value) }

func TestSizerFollowsReferences(t *testing.T) {
	data := make([]byte, 1<<20)
	root, long := &tree{}, &list{}
	root.Children = []*tree{{Parent: root, Data: data}}
	for range len(data) / 8 {
		long = &list{long}
	}
	loop := []any{nil, data}
	loop[0] = loop
	for name, value := range map[string]any{
		"a cycle":                 root,
		"a slice in itself":       loop,
		"a long list":             long,
		"a private slice":         struct{ data []byte }{data},
		"a private pointer":       struct{ tree *tree }{root},
		"a private map":           struct{ m map[int][]byte }{map[int][]byte{1: data}},
		"a private interface":     struct{ v any }{string(data)},
		"a map":                   map[string]any{"a": string(data), "b": time.Now(), "c": nil},
		"two references":          [2][]byte{data, data},
		"exported next to a lock": &handle{Conns: map[int][]byte{1: data}},
	} {
		if size := sizeOf(value); size < len(data) || size > len(data)+500 {
			t.Errorf("%s: size = %d, want about %d", name, size, len(data))
		}
	}
}

// The race detector, or the runtime's check of maps, fails this test if the sizer reads the handle.
func TestSizerSkipsLiveObjects(t *testing.T) {
	db := &handle{Conns: map[int][]byte{0: make([]byte, 1<<20)}}
	row := struct {
		db *handle
		at time.Time
	}{db, time.Now()}
	var using sync.WaitGroup
	defer using.Wait()
	using.Go(func() {
		_ = row.at.String() // initializes time.Local
		for i := range 1000 {
			db.mu.Lock()
			db.Conns[1+i] = nil
			db.mu.Unlock()
		}
	})
	if size := sizeOf(row); size > 100 {
		t.Errorf("size = %d, want at most 100", size)
	}
}

//go:embed cache.go
var readOnly embed.FS

func TestSizerReadsDataOutsideTheHeap(t *testing.T) {
	if size := sizeOf(readOnly); size < 4<<10 {
		t.Errorf("size = %d, want that of the file", size)
	}
}

func TestSizerCountsSharedDataForEachValue(t *testing.T) {
	value, s := struct{ m map[int][]byte }{map[int][]byte{0: make([]byte, 100<<10)}}, sizer{limit: 1 << 20}
	for i := range 3 {
		if size := s.referenced(&value); size < 100<<10 {
			t.Errorf("walk %d: size = %d, want at least 100 KiB", i, size)
		}
	}
}

func TestSizerStopsAtItsLimit(t *testing.T) {
	long, wide, table := &list{}, make([]*list, 100), map[int]*list{}
	for i := range 10_000 {
		long, wide[i%100], table[i%50] = &list{long}, &list{wide[i%100]}, &list{table[i%50]}
	}
	for _, value := range []any{long, wide, table} {
		if size := (&sizer{limit: 2000}).referenced(&value); size <= 2000 || size > 2100 {
			t.Errorf("%T: size = %d, want just over 2000", value, size)
		}
	}
}

func TestPortableRejectsLossyTypes(t *testing.T) {
	type dated struct {
		time.Time // its promoted MarshalBinary omits cents
		cents     int
	}
	type pair struct{ A, B struct{ At time.Time } }
	for value, want := range map[any]bool{dated{cents: 1}: false, &dated{}: false, &tree{}: false, pair{}: true} {
		if portable(reflect.TypeOf(value)) != want {
			t.Errorf("portable(%T) = %v, want %v", value, !want, want)
		}
	}
}
