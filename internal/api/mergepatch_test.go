package api

import (
	"encoding/json"
	"errors"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"klatch/internal/budget"
)

func TestMergeMemoryIsIndependentOfDepth(t *testing.T) {
	text := []byte(strings.Repeat(`{"a":`, maxPatchDepth) + `"` + strings.Repeat("x", 256<<10) + `"` +
		strings.Repeat("}", maxPatchDepth))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	merged, err := merge(text, text, setAndDelete, new(budget.Reservation))
	runtime.ReadMemStats(&after)
	if err != nil || string(merged) != string(text) {
		t.Fatalf("merge = %d bytes, %v, want its input", len(merged), err)
	}
	if got, limit := after.TotalAlloc-before.TotalAlloc, uint64(32*len(text)); got > limit {
		t.Errorf("merge allocated %d bytes, want at most %d", got, limit)
	}
}

func TestMergeReservesOnlyWhatItIndexes(t *testing.T) {
	addresses, members := "["+series(`"00:00:5e:00:%d"`, 3000)+"]", "{"+series(`"%d":0`, 3000)+"}"
	for _, c := range []struct {
		target, patch string
		want          error
	}{
		{addresses, `{"b":1}`, nil},
		{`{"a":` + addresses + `}`, `{"a":{"b":` + addresses + `}}`, nil},
		{`{"a":[` + members + `]}`, `{"a":[` + members + `]}`, nil},
		{`{"a":` + members + `}`, `{"b":1}`, nil},
		{`{"a":` + members + `}`, `{"a":null}`, nil},
		{`{"a":` + members + `}`, `{"a":{"b":1}}`, budget.ErrExhausted},
		{`{}`, `{"a":` + members + `}`, budget.ErrExhausted},
	} {
		held := &budget.Reservation{Budget: budget.New(0)}
		if _, err := merge([]byte(c.target), []byte(c.patch), setAndDelete, held); !errors.Is(err, c.want) {
			t.Errorf("merge(%.30s, %.30s) = %v, want %v", c.target, c.patch, err, c.want)
		}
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
			got, err := merge([]byte(target), []byte(patch), setAndDelete, new(budget.Reservation))
			want := mergeDecoded(decode([]byte(target)), decode([]byte(patch)))
			if err != nil || !reflect.DeepEqual(decode(got), want) {
				t.Errorf("merge(%s, %s) = %s, %v, want %v", target, patch, got, err, want)
			}
		}
	}
}
