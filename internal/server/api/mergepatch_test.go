package api

import (
	"encoding/json"
	"reflect"
	"runtime"
	"strings"
	"testing"
)

func TestMergeMemoryIsIndependentOfDepth(t *testing.T) {
	text := []byte(strings.Repeat(`{"a":`, maxPatchDepth) + `"` + strings.Repeat("x", 256<<10) + `"` +
		strings.Repeat("}", maxPatchDepth))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	merged, err := merge(text, text)
	runtime.ReadMemStats(&after)
	if err != nil || string(merged) != string(text) {
		t.Fatalf("merge = %d bytes, %v, want its input", len(merged), err)
	}
	if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(32*len(text)); got > limit {
		t.Errorf("merge allocated %d bytes, want at most %d", got, limit)
	}
}

// mergeDecoded is the pseudocode of RFC 7396, section 2.
func mergeDecoded(target, patch any) any {
	members, ok := patch.(map[string]any)
	if !ok {
		return patch
	}
	merged, ok := target.(map[string]any)
	if !ok {
		merged = map[string]any{}
	}
	for name, value := range members {
		if value == nil {
			delete(merged, name)
		} else {
			merged[name] = mergeDecoded(merged[name], value)
		}
	}
	return merged
}

func TestMergeAgreesWithRFC(t *testing.T) {
	values := []string{`null`, `-1.5e3`, `true`, `"{ \"\\"`, `[ null, {"a":null} ]`, `{ }`}
	for _, v := range values {
		values = append(values, `{"a":`+v+`}`, ` { "\u0061" : `+v+` , "" : `+v+` } `, `{"a":{"b":1},"a":`+v+`}`,
			`{"b\"":1,"a":{"a":`+v+`,"c":2}}`)
	}
	decode := func(text []byte) (v any) {
		if err := json.Unmarshal(text, &v); err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return v
	}
	for _, target := range values {
		for _, patch := range values {
			got, err := merge([]byte(target), []byte(patch))
			want := mergeDecoded(decode([]byte(target)), decode([]byte(patch)))
			if err != nil || !reflect.DeepEqual(decode(got), want) {
				t.Errorf("merge(%s, %s) = %s, %v, want %v", target, patch, got, err, want)
			}
		}
	}
}
