package cache

import (
	"reflect"
	"testing"
	"time"
)

type tree struct {
	Parent   *tree
	Children []*tree
	Data     []byte
}

func TestSizeOfFollowsPointers(t *testing.T) {
	data := make([]byte, 1<<20)
	root := &tree{}
	root.Children = []*tree{{Parent: root, Data: data}}
	for name, value := range map[string]any{
		"a cycle":         root,
		"a private field": struct{ data []byte }{data},
		"a map":           map[string]any{"a": string(data), "b": time.Now(), "c": nil},
	} {
		if size := sizeOf(value); size < len(data) || size > len(data)+500 {
			t.Errorf("%s: sizeOf = %d, want about %d", name, size, len(data))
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
